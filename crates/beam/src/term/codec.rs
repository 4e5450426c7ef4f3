//! The external term format (ERTS User's Guide, "External Term Format").
//!
//! Collections grow as their elements are read, so memory is bounded by the input and by `TERMS_MAX`. Compressed terms are
//! refused: nodes never compress what they send to each other.

use num_bigint::{BigInt, Sign};

use super::{Pid, Term, integer};
use crate::limits::{ATOM_CHARS_MAX, TERM_DEPTH_MAX, TERMS_MAX};

const VERSION: u8 = 131;
const NEW_FLOAT: u8 = 70;
const BIT_BINARY: u8 = 77;
const NEW_PID: u8 = 88;
const NEW_PORT: u8 = 89;
const NEWER_REFERENCE: u8 = 90;
const SMALL_INTEGER: u8 = 97;
const INTEGER: u8 = 98;
const ATOM: u8 = 100;
const SMALL_TUPLE: u8 = 104;
const LARGE_TUPLE: u8 = 105;
const NIL: u8 = 106;
const STRING: u8 = 107;
const LIST: u8 = 108;
const BINARY: u8 = 109;
const SMALL_BIG: u8 = 110;
const LARGE_BIG: u8 = 111;
const NEW_FUN: u8 = 112;
const EXPORT: u8 = 113;
const SMALL_ATOM: u8 = 115;
const MAP: u8 = 116;
const ATOM_UTF8: u8 = 118;
const SMALL_ATOM_UTF8: u8 = 119;
const V4_PORT: u8 = 120;

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Malformed {
    #[error("a message ends too early")]
    Truncated,
    #[error("unexpected tag {0}")]
    Tag(u8),
    #[error("an invalid atom or float")]
    Value,
    #[error("a term is too large or too deeply nested")]
    TooLarge,
}

/// Reads big-endian numbers and terms.
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    terms_left: usize,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, terms_left: TERMS_MAX }
    }

    pub(crate) fn bytes(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        self.rest.split_off(..count).ok_or(Malformed::Truncated)
    }

    pub(crate) fn number(&mut self, width: usize) -> Result<u64, Malformed> {
        Ok(self.bytes(width)?.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte)))
    }

    pub(crate) fn u32(&mut self) -> Result<u32, Malformed> {
        Ok(self.number(4)? as u32)
    }

    /// Bytes that follow their length.
    pub(crate) fn sized(&mut self, width: usize) -> Result<&'a [u8], Malformed> {
        let count = self.number(width)?;
        self.bytes(count as usize)
    }

    pub(crate) fn tag(&mut self, expected: u8) -> Result<(), Malformed> {
        let tag = self.number(1)? as u8;
        if tag == expected { Ok(()) } else { Err(Malformed::Tag(tag)) }
    }

    /// A term with its version byte.
    pub(crate) fn term(&mut self) -> Result<Term, Malformed> {
        self.tag(VERSION)?;
        self.nested(TERM_DEPTH_MAX)
    }

    fn count_terms(&mut self, count: usize) -> Result<(), Malformed> {
        self.terms_left = self.terms_left.checked_sub(count).ok_or(Malformed::TooLarge)?;
        Ok(())
    }

    fn nested(&mut self, depth_left: usize) -> Result<Term, Malformed> {
        let depth_left = depth_left.checked_sub(1).ok_or(Malformed::TooLarge)?;
        self.count_terms(1)?;
        let start = self.rest;
        Ok(match self.number(1)? as u8 {
            SMALL_INTEGER => integer(self.number(1)?),
            INTEGER => integer(self.u32()?.cast_signed()),
            SMALL_BIG => self.big(1)?,
            LARGE_BIG => self.big(4)?,
            NEW_FLOAT => match f64::from_bits(self.number(8)?) {
                float if float.is_finite() => Term::Float(float),
                _ => return Err(Malformed::Value),
            },
            ATOM | SMALL_ATOM | ATOM_UTF8 | SMALL_ATOM_UTF8 => {
                self.rest = start;
                Term::Atom(self.atom()?)
            }
            BINARY => Term::Binary(self.sized(4)?.to_vec()),
            NEW_PID => {
                Term::Pid(Pid { node: self.atom()?, id: self.u32()?, serial: self.u32()?, creation: self.u32()? })
            }
            SMALL_TUPLE => Term::Tuple(self.elements(1, depth_left)?),
            LARGE_TUPLE => Term::Tuple(self.elements(4, depth_left)?),
            NIL => Term::List(Vec::new()),
            STRING => {
                let bytes = self.sized(2)?;
                self.count_terms(bytes.len())?;
                Term::List(bytes.iter().copied().map(integer).collect())
            }
            LIST => match (self.elements(4, depth_left)?, self.nested(depth_left)?) {
                (elements, Term::List(tail)) if tail.is_empty() => Term::List(elements),
                (elements, tail) => Term::ImproperList(elements, Box::new(tail)),
            },
            MAP => {
                let pairs = (0..self.u32()?).map(|_| Ok((self.nested(depth_left)?, self.nested(depth_left)?)));
                Term::Map(pairs.collect::<Result<_, _>>()?)
            }
            tag => {
                self.skip_opaque(tag)?;
                Term::Opaque(start[..start.len() - self.rest.len()].to_vec())
            }
        })
    }

    fn elements(&mut self, width: usize, depth_left: usize) -> Result<Vec<Term>, Malformed> {
        (0..self.number(width)?).map(|_| self.nested(depth_left)).collect()
    }

    fn big(&mut self, width: usize) -> Result<Term, Malformed> {
        let count = self.number(width)? as usize;
        let sign = if self.number(1)? == 0 { Sign::Plus } else { Sign::Minus };
        Ok(Term::Integer(BigInt::from_bytes_le(sign, self.bytes(count)?)))
    }

    fn atom(&mut self) -> Result<String, Malformed> {
        let tag = self.number(1)? as u8;
        let bytes = self.sized(if matches!(tag, ATOM | ATOM_UTF8) { 2 } else { 1 })?;
        let name: String = match tag {
            ATOM | SMALL_ATOM => bytes.iter().copied().map(char::from).collect(),
            ATOM_UTF8 | SMALL_ATOM_UTF8 => str::from_utf8(bytes).map_err(|_| Malformed::Value)?.to_owned(),
            _ => return Err(Malformed::Tag(tag)),
        };
        if name.chars().count() > ATOM_CHARS_MAX { Err(Malformed::Value) } else { Ok(name) }
    }

    fn skip_opaque(&mut self, tag: u8) -> Result<(), Malformed> {
        let (atoms, bytes) = match tag {
            NEW_PORT => (1, 8),
            V4_PORT => (1, 12),
            NEWER_REFERENCE => (1, 4 + 4 * self.number(2)?),
            EXPORT => (2, 2),
            BIT_BINARY => (0, 1 + self.number(4)?),
            NEW_FUN => (0, self.number(4)?.checked_sub(4).ok_or(Malformed::Truncated)?),
            _ => return Err(Malformed::Tag(tag)),
        };
        for _ in 0..atoms {
            self.atom()?;
        }
        self.bytes(bytes as usize).map(drop)
    }
}

/// The same as `term_to_binary/1`.
pub(crate) fn encode(term: &Term) -> Vec<u8> {
    let mut out = vec![VERSION];
    write(term, &mut out);
    out
}

/// A reference of `owner`'s node that is as unique as that pid.
pub(crate) fn reference(owner: &Pid) -> Term {
    let mut out = vec![NEWER_REFERENCE, 0, 3];
    write_atom(&owner.node, &mut out);
    // Only 18 bits of the first word are significant.
    out.extend([owner.creation, 0, owner.id, owner.serial].into_iter().flat_map(u32::to_be_bytes));
    Term::Opaque(out)
}

fn write(term: &Term, out: &mut Vec<u8>) {
    match term {
        Term::Atom(name) => write_atom(name, out),
        Term::Integer(value) => write_integer(value, out),
        Term::Float(value) => out.extend([NEW_FLOAT].into_iter().chain(value.to_be_bytes())),
        Term::Binary(bytes) => {
            write_header(BINARY, bytes.len(), out);
            out.extend(bytes);
        }
        Term::Pid(pid) => {
            out.push(NEW_PID);
            write_atom(&pid.node, out);
            out.extend([pid.id, pid.serial, pid.creation].into_iter().flat_map(u32::to_be_bytes));
        }
        Term::Tuple(fields) => {
            match u8::try_from(fields.len()) {
                Ok(count) => out.extend([SMALL_TUPLE, count]),
                Err(_) => write_header(LARGE_TUPLE, fields.len(), out),
            }
            fields.iter().for_each(|field| write(field, out));
        }
        Term::List(elements) if elements.is_empty() => out.push(NIL),
        Term::List(elements) => write_list(elements, &Term::List(Vec::new()), out),
        Term::ImproperList(elements, tail) => write_list(elements, tail, out),
        Term::Map(pairs) => {
            write_header(MAP, pairs.len(), out);
            pairs.iter().flat_map(|(key, value)| [key, value]).for_each(|term| write(term, out));
        }
        Term::Opaque(bytes) => out.extend(bytes),
    }
}

fn write_header(tag: u8, count: usize, out: &mut Vec<u8>) {
    out.push(tag);
    out.extend(u32::try_from(count).expect("terms come from bounded input").to_be_bytes());
}

fn write_list(elements: &[Term], tail: &Term, out: &mut Vec<u8>) {
    write_header(LIST, elements.len(), out);
    elements.iter().chain([tail]).for_each(|element| write(element, out));
}

fn write_atom(name: &str, out: &mut Vec<u8>) {
    out.push(ATOM_UTF8);
    out.extend(u16::try_from(name.len()).expect("atoms are checked where they are read").to_be_bytes());
    out.extend(name.as_bytes());
}

fn write_integer(value: &BigInt, out: &mut Vec<u8>) {
    if let Ok(small) = u8::try_from(value) {
        out.extend([SMALL_INTEGER, small]);
    } else if let Ok(word) = i32::try_from(value) {
        out.extend([INTEGER].into_iter().chain(word.to_be_bytes()));
    } else {
        let (sign, digits) = value.to_bytes_le();
        write_header(LARGE_BIG, digits.len(), out);
        out.push(u8::from(sign == Sign::Minus));
        out.extend(digits);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(body: &[u8]) -> Result<Term, Malformed> {
        Reader::new(&[&[VERSION], body].concat()).term()
    }

    #[test]
    fn claimed_sizes_are_not_believed() {
        for tag in [LIST, MAP, LARGE_TUPLE, BINARY, BIT_BINARY, LARGE_BIG, NEW_FUN] {
            assert_eq!(decode(&[tag, 255, 255, 255, 255, NIL]), Err(Malformed::Truncated), "{tag}");
        }
    }

    #[test]
    fn depth_and_count_are_bounded() {
        let nested = |depth| decode(&[[SMALL_TUPLE, 1].repeat(depth), vec![NIL]].concat());
        assert!(nested(TERM_DEPTH_MAX - 1).is_ok());
        assert_eq!(nested(TERM_DEPTH_MAX), Err(Malformed::TooLarge));
        assert_eq!(decode(&[vec![LIST, 1, 0, 0, 0], vec![NIL; TERMS_MAX]].concat()), Err(Malformed::TooLarge));
        let string = [vec![STRING, 255, 255], vec![0; 65_535]].concat();
        assert_eq!(decode(&[vec![SMALL_TUPLE, 4], string.repeat(4)].concat()), Err(Malformed::TooLarge));
    }

    #[test]
    fn compressed_terms_are_refused() {
        assert_eq!(decode(&[80, 255, 255, 255, 255, 0x78, 0x9c]), Err(Malformed::Tag(80)));
    }
}
