//! Infers types from JSON. A field gets the type that most of its values have.

use jiter::{Jiter, JiterError, Peek};
use query_protocol::limits::QUERY_FIELDS_MAX;
use schemas::{FieldType, TYPE_DEPTH_MAX};
use serde::{Deserialize, Serialize};

/// A nested object with more keys is taken for a map.
const NESTED_FIELDS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 256;
/// A double holds all integers up to this one.
pub(super) const EXACT_DOUBLE_MAX: u128 = 1 << 53;
pub(super) const DECIMAL_END: u128 = 10_u128.pow(38);

#[derive(Clone, Copy)]
enum Class {
    Text,
    Boolean,
    List,
    Record,
    Number,
}

/// In a tie, the later one wins.
const CLASSES: [Class; 5] = [Class::Text, Class::Boolean, Class::List, Class::Record, Class::Number];

/// The smallest type that holds an integer exactly.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
enum Magnitude {
    #[default]
    Double,
    Integer,
    Decimal,
}

/// The values that were seen at one place of the records.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Shape {
    /// By [`Class`].
    counts: [u64; 5],
    has_fractions: bool,
    /// Of the largest integer.
    magnitude: Magnitude,
    item: Option<Box<Shape>>,
    fields: Vec<(String, Shape)>,
    /// Some fields or items were left out.
    pub is_overfull: bool,
}

impl Shape {
    /// `nested` counts the fields below the first level.
    pub fn observe(&mut self, json: &mut Jiter<'_>, depth: usize, nested: &mut usize) -> Result<(), JiterError> {
        let peek = json.peek()?;
        let class = match peek {
            Peek::Null => return json.known_null(),
            Peek::True | Peek::False => Class::Boolean,
            Peek::String => Class::Text,
            Peek::Array => Class::List,
            Peek::Object => Class::Record,
            _ => Class::Number,
        };
        self.counts[class as usize] += 1;
        match class {
            Class::Number => match json.known_number_bytes(peek)? {
                // It becomes null, and so says nothing about the type.
                digits if super::survey::is_not_finite(digits) => self.counts[class as usize] -= 1,
                digits => self.observe_number(digits),
            },
            Class::List if depth < TYPE_DEPTH_MAX => {
                let mut next = json.known_array()?;
                while next.is_some() {
                    self.item.get_or_insert_default().observe(json, depth + 1, nested)?;
                    next = json.array_step()?;
                }
            }
            Class::Record if depth < TYPE_DEPTH_MAX => {
                let mut next = json.known_object()?;
                let mut guess = 0;
                while let Some(name) = next {
                    match self.place_of(name, guess, depth, nested) {
                        Some(at) => {
                            self.fields[at].1.observe(json, depth + 1, nested)?;
                            guess = at + 1;
                        }
                        None => json.next_skip()?,
                    }
                    next = json.next_key()?;
                }
            }
            Class::List | Class::Record => {
                self.is_overfull = true;
                json.known_skip(peek)?;
            }
            Class::Text | Class::Boolean => json.known_skip(peek)?,
        }
        Ok(())
    }

    fn observe_number(&mut self, digits: &[u8]) {
        let magnitude = match std::str::from_utf8(digits).ok().and_then(|digits| digits.parse::<i128>().ok()) {
            Some(number) if number.unsigned_abs() <= EXACT_DOUBLE_MAX => Magnitude::Double,
            Some(number) if i64::try_from(number).is_ok() => Magnitude::Integer,
            Some(number) if number.unsigned_abs() < DECIMAL_END => Magnitude::Decimal,
            _ => {
                self.has_fractions = true;
                return;
            }
        };
        self.magnitude = self.magnitude.max(magnitude);
    }

    /// Adds the field if there is room.
    fn place_of(&mut self, name: &str, guess: usize, depth: usize, nested: &mut usize) -> Option<usize> {
        if self.is_overfull && depth > 0 {
            return None;
        }
        let count = self.fields.len();
        if let Some(at) = (guess..count).chain(0..guess).find(|at| self.fields[*at].0 == name) {
            return Some(at);
        }
        let has_room =
            if depth == 0 { count < QUERY_FIELDS_MAX } else { count < NESTED_FIELDS_MAX && *nested < QUERY_FIELDS_MAX };
        if !has_room || name.len() > NAME_BYTES_MAX {
            self.is_overfull = true;
            if depth > 0 {
                *nested -= std::mem::take(&mut self.fields).len();
            }
            return None;
        }
        *nested += usize::from(depth > 0);
        self.fields.push((name.to_owned(), Shape::default()));
        Some(count)
    }

    pub fn add(&mut self, other: &Shape, depth: usize, nested: &mut usize) {
        self.counts = std::array::from_fn(|at| self.counts[at] + other.counts[at]);
        self.has_fractions |= other.has_fractions;
        self.magnitude = self.magnitude.max(other.magnitude);
        self.is_overfull |= other.is_overfull;
        if let Some(item) = &other.item {
            self.item.get_or_insert_default().add(item, depth + 1, nested);
        }
        let mut guess = 0;
        for (name, shape) in &other.fields {
            if let Some(at) = self.place_of(name, guess, depth, nested) {
                self.fields[at].1.add(shape, depth + 1, nested);
                guess = at + 1;
            }
        }
    }

    pub fn field_types(&self) -> Vec<(String, FieldType)> {
        self.fields.iter().map(|(name, shape)| (name.clone(), shape.field_type())).collect()
    }

    /// Whether no record has a value other than null in this field.
    pub fn lacks(&self, field: &str) -> bool {
        self.fields
            .iter()
            .find(|(name, _)| name == field)
            .map_or(!self.is_overfull, |(_, shape)| shape.class().is_none())
    }

    fn class(&self) -> Option<Class> {
        let count = |class: &Class| self.counts[*class as usize];
        CLASSES.into_iter().filter(|class| count(class) > 0).max_by_key(count)
    }

    fn field_type(&self) -> FieldType {
        match (self.class(), self.magnitude) {
            (None, _) => FieldType::Unknown,
            (Some(Class::Text), _) => FieldType::Text,
            (Some(Class::Boolean), _) => FieldType::Boolean,
            (Some(Class::Number), Magnitude::Double) if self.has_fractions => FieldType::Double,
            // Both large integers and fractions stay exact.
            (Some(Class::Number), _) if self.has_fractions => FieldType::Decimal { scale: 18 },
            (Some(Class::Number), Magnitude::Decimal) => FieldType::Decimal { scale: 0 },
            (Some(Class::Number), _) => FieldType::Integer,
            _ if self.is_overfull => FieldType::Json,
            (Some(Class::List), _) => {
                FieldType::List(Box::new(self.item.as_ref().map_or(FieldType::Unknown, |item| item.field_type())))
            }
            (Some(Class::Record), _) => FieldType::record(self.field_types()),
        }
    }
}
