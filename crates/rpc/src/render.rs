//! An operation's output as people see it.

use std::any::TypeId;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{Human, Spec, decode_output, human};

type Render<T> = dyn Fn(&Spec, &Value) -> Option<T> + Send + Sync;

/// An operation's own function from its typed output to a `T`.
#[derive(Clone, derive_more::Debug)]
pub(crate) struct Renderer<T> {
    /// The type that the function takes. `Registry::check_schemas` compares it with the handler's output.
    pub output_type: TypeId,
    /// Returns `None` if the output cannot be decoded.
    #[debug(skip)]
    render: Arc<Render<T>>,
}

impl<T: 'static> Renderer<T> {
    pub fn new<O: DeserializeOwned + 'static>(render: impl Fn(O) -> T + Send + Sync + 'static) -> Self {
        Renderer {
            output_type: TypeId::of::<O>(),
            render: Arc::new(move |spec: &Spec, output: &Value| decode_output(spec, output).ok().map(&render)),
        }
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

    #[must_use]
    pub fn has_verbose_text(&self) -> bool {
        self.verbose_renderer.is_some()
    }

    /// The longer form of [`Spec::text`], if the operation has one.
    #[must_use]
    pub fn verbose_text(&self, output: &Value) -> Option<String> {
        (self.verbose_renderer.as_ref()?.render)(self, output)
    }

    /// The bytes that an output stands for, if the operation has such.
    #[must_use]
    pub fn bytes(&self, output: &Value) -> Option<Vec<u8>> {
        (self.bytes_renderer.as_ref()?.render)(self, output)
    }
}
