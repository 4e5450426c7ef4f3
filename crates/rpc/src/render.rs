//! An operation's output as people see it.

use std::any::{TypeId, type_name};
use std::fmt;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{Human, Spec, decode_output, human};

type Render<T> = dyn Fn(&Spec, &Value) -> Option<T> + Send + Sync;

/// An operation's own function from its typed output to a `T`.
#[derive(Clone)]
pub(crate) struct Renderer<T> {
    /// The type that the function takes. `Registry::check_schemas` compares it with the handler's output.
    pub output_type: TypeId,
    output_type_name: &'static str,
    /// Returns `None` if the output cannot be decoded.
    render: Arc<Render<T>>,
}

impl<T: 'static> Renderer<T> {
    pub fn new<O: DeserializeOwned + 'static>(render: impl Fn(O) -> T + Send + Sync + 'static) -> Self {
        Renderer {
            output_type: TypeId::of::<O>(),
            output_type_name: type_name::<O>(),
            render: Arc::new(move |spec: &Spec, output: &Value| decode_output(spec, output).ok().map(&render)),
        }
    }
}

impl<T> fmt::Debug for Renderer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Renderer({})", self.output_type_name)
    }
}

impl Spec {
    /// An output, or one item of a stream, as text without a newline at its end. It is empty if there is nothing to print.
    ///
    /// An output that the operation's own renderer cannot decode is shown as JSON, which loses nothing.
    #[must_use]
    pub fn text(&self, output: &Value) -> String {
        if let Some(renderer) = &self.text_renderer {
            return (renderer.render)(self, output).unwrap_or_else(|| human::many_lines(&format!("{output:#}")));
        }
        match self.human {
            Human::Fields => human::fields(output),
            Human::Record(columns) => human::record(columns, output),
            Human::Table { rows, columns, empty } => match output.pointer(rows).and_then(Value::as_array) {
                Some(rows) if !rows.is_empty() => human::json_table(columns, rows),
                _ => empty.to_owned(),
            },
        }
    }

    /// The bytes that an output stands for, if the operation has such.
    #[must_use]
    pub fn bytes(&self, output: &Value) -> Option<Vec<u8>> {
        (self.bytes_renderer.as_ref()?.render)(self, output)
    }
}
