//! Literals as users write them, in Erlang or in Elixir. Nothing is evaluated.
//!
//! Most text is valid in only one of the two. `"text"` and `'text'` are valid in both and mean different things, so the
//! caller says which language to try first.

use std::collections::BTreeMap;

use num_bigint::BigInt;

use super::codec::encode;
use super::{ELIXIR_PREFIX, Pid, Term, atom, integer, tuple};
use crate::Error;
use crate::error::quoted;
use crate::limits::{ATOM_CHARS_MAX, INPUT_BYTES_MAX, TERM_DEPTH_MAX};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Language {
    Erlang,
    Elixir,
}

use Language::{Elixir, Erlang};

/// `module`, `module:function`, `module:function/2` or `module:function(1, 2)`, or the same in Elixir.
#[derive(PartialEq, Debug)]
pub(crate) struct Function {
    pub language: Language,
    pub module: Term,
    pub name: Option<Term>,
    pub arity: Option<u8>,
    pub arguments: Option<Vec<Term>>,
}

/// Pids in `text` have no node until [`localize()`] gives them one.
pub(crate) fn term(text: &str, first: Language) -> Result<Term, Error> {
    in_either(text, first, "an Erlang or Elixir term", |parser| parser.term())
}

pub(crate) fn function(text: &str) -> Result<Function, Error> {
    in_either(text, Erlang, "a function like lists:seq or String.upcase", |parser| parser.function())
}

/// Makes the pids that a user wrote those of `node`.
pub(crate) fn localize(term: &mut Term, node: &str, creation: u32) {
    let visit = |term: &mut Term| localize(term, node, creation);
    match term {
        Term::Pid(pid) if pid.node.is_empty() => (pid.node, pid.creation) = (node.to_owned(), creation),
        Term::Tuple(terms) | Term::List(terms) => terms.iter_mut().for_each(visit),
        Term::ImproperList(terms, tail) => terms.iter_mut().chain([&mut **tail]).for_each(visit),
        Term::Map(pairs) => pairs.iter_mut().flat_map(|(key, value)| [key, value]).for_each(visit),
        _ => {}
    }
}

/// The error is what was expected.
type Parsed<T> = Result<T, &'static str>;

fn in_either<T>(text: &str, first: Language, what: &str, rule: fn(&mut Parser) -> Parsed<T>) -> Result<T, Error> {
    if text.len() > INPUT_BYTES_MAX {
        return Err(Error::Invalid(format!("{} is longer than {INPUT_BYTES_MAX} bytes", quoted(text))));
    }
    let attempt = |language| {
        let mut parser = Parser { rest: text, language, depth: 0 };
        let parsed = rule(&mut parser).and_then(|parsed| parser.end().map(|()| parsed));
        parsed.map_err(|expected| (parser.rest, expected))
    };
    attempt(first).or_else(|one| {
        attempt(if first == Erlang { Elixir } else { Erlang }).map_err(|other| {
            // The language that got further is the one that the user meant.
            let (rest, expected) = if other.0.len() < one.0.len() { other } else { one };
            let place = if rest.is_empty() { "the end".to_owned() } else { quoted(rest) };
            Error::invalid(text, what, &format!("expected {expected} at {place}"))
        })
    })
}

#[derive(Clone)]
struct Parser<'a> {
    rest: &'a str,
    language: Language,
    depth: usize,
}

fn checked_atom(name: &str) -> Parsed<Term> {
    if name.chars().count() > ATOM_CHARS_MAX { Err("an atom of at most 255 characters") } else { Ok(atom(name)) }
}

fn charlist(text: &str) -> Term {
    Term::List(text.chars().map(|c| integer(u32::from(c))).collect())
}

impl<'a> Parser<'a> {
    fn at(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.starts_with(token)
    }

    fn eat(&mut self, token: &str) -> bool {
        self.at(token) && self.eat_adjacent(token)
    }

    fn eat_adjacent(&mut self, token: &str) -> bool {
        self.rest.strip_prefix(token).inspect(|rest| self.rest = rest).is_some()
    }

    fn require(&mut self, token: &'static str) -> Parsed<()> {
        if self.eat(token) { Ok(()) } else { Err(token) }
    }

    fn take_while(&mut self, wanted: impl Fn(char) -> bool) -> &'a str {
        let taken;
        (taken, self.rest) = self.rest.split_at(self.rest.find(|c| !wanted(c)).unwrap_or(self.rest.len()));
        taken
    }

    fn next_char(&mut self) -> Parsed<char> {
        let c = self.rest.chars().next().ok_or("a closing quote")?;
        self.rest = &self.rest[c.len_utf8()..];
        Ok(c)
    }

    fn end(&mut self) -> Parsed<()> {
        self.rest = self.rest.trim();
        if self.rest.is_empty() || (self.language == Erlang && self.rest == ".") { Ok(()) } else { Err("the end") }
    }

    fn function(&mut self) -> Parsed<Function> {
        let module @ Term::Atom(_) = self.term()? else { return Err("a module") };
        let mut function = Function { language: self.language, module, name: None, arity: None, arguments: None };
        if self.eat(if self.language == Erlang { ":" } else { "." }) {
            function.name = Some(self.name()?);
            if self.eat("/") {
                function.arity = Some(self.digits().parse().map_err(|_| "an arity from 0 to 255")?);
            } else if self.eat("(") {
                function.arguments = Some(self.fields(")")?);
            }
        }
        Ok(function)
    }

    fn term(&mut self) -> Parsed<Term> {
        if self.depth == TERM_DEPTH_MAX {
            return Err("less nesting");
        }
        self.depth += 1;
        let term = if self.eat("{") {
            self.fields("}").map(Term::Tuple)
        } else if self.eat("[") {
            self.list()
        } else if self.eat("<<") {
            self.binary()
        } else if self.eat("<") || self.eat("#PID<") {
            self.pid().ok_or("a pid of the node itself, like <0.123.0>,")
        } else if self.rest.starts_with(|c: char| c.is_ascii_digit() || c == '-') {
            self.number()
        } else if self.language == Erlang {
            self.erlang_term()
        } else {
            self.elixir_term()
        };
        self.depth -= 1;
        term
    }

    fn erlang_term(&mut self) -> Parsed<Term> {
        if self.eat("#{") {
            self.map(Vec::new())
        } else if self.eat("\"") {
            Ok(charlist(&self.string('"')?))
        } else if self.eat("~\"") {
            Ok(Term::Binary(self.string('"')?.into()))
        } else if self.eat("$") {
            Ok(integer(u32::from(self.character()?)))
        } else if self.rest.starts_with(|c: char| c.is_lowercase() || c == '\'') {
            self.name()
        } else {
            Err("a literal")
        }
    }

    fn elixir_term(&mut self) -> Parsed<Term> {
        if self.eat("%") {
            let pairs = if self.at("{") { Vec::new() } else { vec![(atom("__struct__"), self.alias()?)] };
            self.require("{")?;
            self.map(pairs)
        } else if self.eat("\"") {
            Ok(Term::Binary(self.string('"')?.into()))
        } else if self.eat("'") {
            Ok(charlist(&self.string('\'')?))
        } else if self.eat("~c\"") {
            Ok(charlist(&self.string('"')?))
        } else if self.eat("?") {
            Ok(integer(u32::from(self.character()?)))
        } else if self.eat(":") {
            self.name()
        } else if let Some(word) = ["true", "false", "nil"].into_iter().find(|word| self.eat(word)) {
            Ok(atom(word))
        } else {
            self.alias()
        }
    }

    /// An atom, bare or quoted.
    fn name(&mut self) -> Parsed<Term> {
        if let Some(quote) = ['\'', '"'].into_iter().find(|quote| self.rest.starts_with(*quote)) {
            self.next_char()?;
            return checked_atom(&self.string(quote)?);
        }
        let marks = if self.language == Erlang { "_@" } else { "_@?!" };
        match self.take_while(|c| c.is_alphanumeric() || marks.contains(c)) {
            "" => Err("a name"),
            name => checked_atom(name),
        }
    }

    /// `MyApp.Repo`.
    fn alias(&mut self) -> Parsed<Term> {
        let is_segment = |text: &str| text.starts_with(|c: char| c.is_ascii_uppercase());
        let mut name = String::new();
        while is_segment(self.rest) {
            name += self.take_while(|c| c.is_ascii_alphanumeric() || c == '_');
            if self.rest.strip_prefix('.').is_some_and(is_segment) {
                name.push(self.next_char()?);
            }
        }
        match name.strip_prefix(ELIXIR_PREFIX).unwrap_or(&name) {
            "" => Err("a literal"),
            name => checked_atom(&format!("{ELIXIR_PREFIX}{name}")),
        }
    }

    /// Elixir's `key: `, if it comes next.
    fn keyword(&mut self) -> Option<Term> {
        let mut ahead = Self { rest: self.rest.trim_start(), ..self.clone() };
        let key = ahead.name().ok().filter(|_| self.language == Elixir && ahead.eat_adjacent(":"))?;
        *self = ahead;
        Some(key)
    }

    /// Items with commas between them, up to but not including `close`.
    fn each(&mut self, close: &str, mut item: impl FnMut(&mut Self) -> Parsed<()>) -> Parsed<()> {
        while !self.at(close) {
            item(self)?;
            if !self.eat(",") {
                break;
            }
        }
        Ok(())
    }

    /// Plain elements, and the keywords that follow them.
    fn elements(&mut self, close: &str) -> Parsed<(Vec<Term>, Vec<Term>)> {
        let (mut plain, mut keywords) = (Vec::new(), Vec::new());
        self.each(close, |parser| {
            match parser.keyword() {
                Some(key) => keywords.push(tuple([key, parser.term()?])),
                None if keywords.is_empty() => plain.push(parser.term()?),
                None => return Err("a keyword"),
            }
            Ok(())
        })?;
        Ok((plain, keywords))
    }

    fn fields(&mut self, close: &'static str) -> Parsed<Vec<Term>> {
        let (mut fields, keywords) = self.elements(close)?;
        if !keywords.is_empty() {
            fields.push(Term::List(keywords));
        }
        self.require(close).map(|()| fields)
    }

    fn list(&mut self) -> Parsed<Term> {
        let (mut elements, keywords) = self.elements("]")?;
        elements.extend(keywords);
        let tail = if self.eat("|") { self.term()? } else { Term::List(Vec::new()) };
        self.require("]")?;
        Ok(match tail {
            Term::List(more) => Term::List([elements, more].concat()),
            Term::ImproperList(more, tail) => Term::ImproperList([elements, more].concat(), tail),
            tail => Term::ImproperList(elements, Box::new(tail)),
        })
    }

    fn map(&mut self, mut pairs: Vec<(Term, Term)>) -> Parsed<Term> {
        self.each("}", |parser| {
            let key = match parser.keyword() {
                Some(key) => key,
                None => parser.term().and_then(|key| parser.require("=>").map(|()| key))?,
            };
            pairs.push((key, parser.term()?));
            Ok(())
        })?;
        // The last of equal keys wins, as in both languages. A node cannot decode a map that has a key twice.
        let unique: BTreeMap<_, _> = pairs.into_iter().map(|pair| (encode(&pair.0), pair)).collect();
        self.require("}").map(|()| Term::Map(unique.into_values().collect()))
    }

    fn binary(&mut self) -> Parsed<Term> {
        let mut bytes = Vec::new();
        self.each(">>", |parser| {
            if parser.eat("\"") {
                bytes.extend(parser.string('"')?.bytes());
                parser.eat("/utf8");
            } else {
                let byte = parser.term()?.as_u32().and_then(|number| u8::try_from(number).ok());
                bytes.push(byte.ok_or("a string or a number from 0 to 255")?);
            }
            Ok(())
        })?;
        self.require(">>").map(|()| Term::Binary(bytes))
    }

    fn pid(&mut self) -> Option<Term> {
        let (id, serial) = self.take_while(|c| c.is_ascii_digit() || c == '.').strip_prefix("0.")?.split_once('.')?;
        let pid = Pid { node: String::new(), id: id.parse().ok()?, serial: serial.parse().ok()?, creation: 0 };
        self.eat(">").then_some(Term::Pid(pid))
    }

    fn digits(&mut self) -> String {
        self.take_while(|c| c.is_ascii_digit() || c == '_').replace('_', "")
    }

    fn number(&mut self) -> Parsed<Term> {
        let sign = if self.eat("-") { "-" } else { "" };
        let mut radix =
            [("0x", 16), ("0o", 8), ("0b", 2)].into_iter().find(|(mark, _)| self.eat(mark)).map(|(_, radix)| radix);
        let mut digits = self.digits();
        if radix.is_none() && self.eat_adjacent("#") {
            let base = std::mem::take(&mut digits).parse().ok().filter(|base| (2..=36).contains(base));
            radix = Some(base.ok_or("a base from 2 to 36")?);
        }
        if radix.is_some() {
            digits += self.take_while(|c| c.is_ascii_alphanumeric() || c == '_');
        } else if self.rest.strip_prefix('.').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit())) {
            self.next_char()?;
            let fraction = self.take_while(|c| c.is_ascii_digit() || "eE+-".contains(c));
            let float = format!("{sign}{digits}.{fraction}").parse().ok().filter(|float: &f64| float.is_finite());
            return float.map(Term::Float).ok_or("a float");
        }
        BigInt::parse_bytes(format!("{sign}{digits}").as_bytes(), radix.unwrap_or(10))
            .map(Term::Integer)
            .ok_or("a number")
    }

    /// The text up to the closing `quote`.
    fn string(&mut self, quote: char) -> Parsed<String> {
        let mut text = String::new();
        while !self.rest.starts_with(quote) {
            text.push(self.character()?);
        }
        self.next_char().map(|_| text)
    }

    fn character(&mut self) -> Parsed<char> {
        if !self.eat_adjacent("\\") {
            return self.next_char();
        }
        Ok(match self.next_char()? {
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            's' => ' ',
            'e' => '\x1b',
            'b' => '\x08',
            'f' => '\x0c',
            'v' => '\x0b',
            'd' => '\x7f',
            '0' if !self.rest.starts_with(|c: char| c.is_ascii_digit()) => '\0',
            // In Elixir this is a byte, not a character.
            'x' if self.language == Elixir => {
                Some(self.code_point(2)?).filter(char::is_ascii).ok_or(r"\u or <<bytes>>")?
            }
            'x' => self.code_point(2)?,
            'u' => self.code_point(4)?,
            c if c.is_alphanumeric() || c == '^' => return Err(r"an escape like \n or \x1B"),
            c => c,
        })
    }

    fn code_point(&mut self, width: usize) -> Parsed<char> {
        let split = if self.eat_adjacent("{") { self.rest.split_once('}') } else { self.rest.split_at_checked(width) };
        let digits;
        (digits, self.rest) = split.ok_or("hexadecimal digits")?;
        u32::from_str_radix(digits, 16).ok().and_then(char::from_u32).ok_or("a Unicode code point")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_languages_write_the_same_terms() {
        for (erlang, elixir) in [
            ("{ok, [1, -2.5e3 | tail]}.", "{:ok, [1, -2500.0 | :tail]}"),
            ("[a, {b, nil}, {'c d', true}]", r#"[:a, b: nil, "c d": true]"#),
            ("{a, [{b, 16#1F}]}", "{:a, b: 0x1f}"),
            (r#"#{a => 0, a => 1000, <<"é"/utf8, 10>> => $a}"#, r#"%{"\u00e9\n" => ?a, a: 1_000}"#),
            ("#{'__struct__' => 'Elixir.My.User', 'ok?' => <0.7.1>}", "%My.User{ok?: #PID<0.7.1>}"),
            (r#"{"ab", "c", ~"d"}"#, r#"{'ab', ~c"c", "d"}"#),
        ] {
            assert_eq!(term(erlang, Erlang).unwrap(), term(elixir, Elixir).unwrap(), "{erlang}");
        }
        assert_eq!(term(r#"{:a, "b"}"#, Erlang), term(r#"{a, <<"b">>}"#, Elixir));
    }

    #[test]
    fn mistakes_are_located() {
        for (text, expected) in [
            ("", "a literal at the end"),
            ("{:a, 1", "} at the end"),
            ("[a b]", "] at `b]`"),
            ("halt()", "the end at `()`"),
            ("\"a", "a closing quote"),
            ("<<256>>", "0 to 255"),
            ("<1.2.3>", "a pid of the node itself"),
            ("1.0e999", "a float"),
            ("99#1", "a base"),
            (&"a".repeat(256), "at most 255"),
            (&"[".repeat(9999), "less nesting"),
            (&"1".repeat(INPUT_BYTES_MAX + 1), "longer than"),
        ] {
            let error = term(text, Erlang).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn functions_are_named_in_both_languages() {
        for (text, language, module, name, arity) in [
            ("lists", Erlang, "lists", None, None),
            ("lists:seq/2", Erlang, "lists", Some("seq"), Some(2)),
            (":lists.seq", Elixir, "lists", Some("seq"), None),
            ("Elixir.My.Repo", Elixir, "Elixir.My.Repo", None, None),
            ("My.Repo.get!/2", Elixir, "Elixir.My.Repo", Some("get!"), Some(2)),
        ] {
            let expected = Function { language, module: atom(module), name: name.map(atom), arity, arguments: None };
            assert_eq!(function(text), Ok(expected));
        }
    }
}
