//! Erlang terms: on the wire (`codec`), as users write them (`parse`), and as reports (`json`).

pub(crate) mod codec;
pub(crate) mod json;
pub(crate) mod parse;

use num_bigint::BigInt;

/// What Elixir puts before a module's name to make its atom.
pub(crate) const ELIXIR_PREFIX: &str = "Elixir.";

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Term {
    Atom(String),
    Integer(BigInt),
    Float(f64),
    Binary(Vec<u8>),
    Pid(Pid),
    Tuple(Vec<Term>),
    List(Vec<Term>),
    ImproperList(Vec<Term>, Box<Term>),
    Map(Vec<(Term, Term)>),
    /// A reference, port, fun or bit string in its encoding. Muster only ever sends these back.
    Opaque(Vec<u8>),
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Pid {
    pub node: String,
    pub id: u32,
    pub serial: u32,
    pub creation: u32,
}

pub(crate) fn atom(name: &str) -> Term {
    Term::Atom(name.to_owned())
}

pub(crate) fn integer(value: impl Into<BigInt>) -> Term {
    Term::Integer(value.into())
}

pub(crate) fn binary(text: &str) -> Term {
    Term::Binary(text.into())
}

pub(crate) fn tuple<const N: usize>(elements: [Term; N]) -> Term {
    Term::Tuple(elements.into())
}

pub(crate) fn list<const N: usize>(elements: [Term; N]) -> Term {
    Term::List(elements.into())
}

pub(crate) fn optional(term: Option<Term>) -> Term {
    term.unwrap_or_else(|| atom("undefined"))
}

impl Term {
    pub(crate) fn as_u32(&self) -> Option<u32> {
        if let Self::Integer(value) = self { value.try_into().ok() } else { None }
    }

    /// The elements of a tuple. Any other term has none.
    pub(crate) fn fields(&self) -> &[Self] {
        if let Self::Tuple(fields) = self { fields } else { &[] }
    }

    /// The atom that a tuple begins with, and its other elements.
    pub(crate) fn tagged(&self) -> Option<(&str, &[Self])> {
        if let [Self::Atom(tag), rest @ ..] = self.fields() { Some((tag, rest)) } else { None }
    }
}
