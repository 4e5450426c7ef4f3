//! Roles, and the names for which they are granted.

use std::fmt;
use std::str::FromStr;

use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::limits::PREFIX_BYTES_MAX;

/// What somebody may do. Each role includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode, Serialize, Deserialize, JsonSchema)]
#[cbor(index_only)]
#[derive(strum::Display, strum::IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
#[serde(rename_all = "lowercase")]
pub enum Role {
    #[n(0)]
    Viewer,
    #[n(1)]
    Operator,
    #[n(2)]
    Admin,
}

impl Role {
    pub const ALL: [Role; 3] = [Role::Viewer, Role::Operator, Role::Admin];

    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// A role for all names with a prefix. As text: `viewer`, or `operator:shop-`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct Grant {
    #[n(0)]
    pub role: Role,
    /// Empty: for everything, including what has no name.
    #[n(1)]
    pub prefix: String,
}

impl Grant {
    #[must_use]
    pub fn everywhere(role: Role) -> Grant {
        Grant { role, prefix: String::new() }
    }

    /// Whether it gives `role` for `name`, and therefore for all names that begin with `name`.
    #[must_use]
    pub fn allows(&self, role: Role, name: &str) -> bool {
        self.role >= role && name.starts_with(&self.prefix)
    }

    /// The rights that both grants give, if there are any.
    #[must_use]
    pub fn intersection(&self, other: &Grant) -> Option<Grant> {
        let (shorter, longer) = if self.prefix.len() <= other.prefix.len() { (self, other) } else { (other, self) };
        let overlap = longer.prefix.starts_with(&shorter.prefix);
        overlap.then(|| Grant { role: self.role.min(other.role), prefix: longer.prefix.clone() })
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.prefix.is_empty() {
            f.write_str(self.role.as_str())
        } else {
            write!(f, "{}:{}", self.role, self.prefix)
        }
    }
}

/// Why a text is neither `ROLE` nor `ROLE:PREFIX`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum GrantError {
    #[error("{0:?} is not a role: use viewer, operator or admin, or ROLE:PREFIX")]
    UnknownRole(String),
    #[error("the prefix after `{role}:` is empty: write `{role}` to grant it for everything")]
    EmptyPrefix { role: Role },
    #[error("a prefix has at most {PREFIX_BYTES_MAX} bytes")]
    LongPrefix,
    #[error("{prefix:?} is not a prefix: give just the beginning of the names, as in `{role}:shop-`")]
    InvalidPrefix { role: Role, prefix: String },
}

impl FromStr for Grant {
    type Err = GrantError;

    fn from_str(text: &str) -> Result<Grant, GrantError> {
        let (name, prefix) = text.split_once(':').map_or((text, None), |(name, prefix)| (name, Some(prefix)));
        let Some(role) = Role::ALL.into_iter().find(|role| role.as_str() == name) else {
            return Err(GrantError::UnknownRole(name.chars().take(40).collect()));
        };
        match prefix {
            None => Ok(Grant::everywhere(role)),
            // An unset variable in `admin:$TEAM` must not grant everything.
            Some("") => Err(GrantError::EmptyPrefix { role }),
            Some(prefix) if prefix.len() > PREFIX_BYTES_MAX => Err(GrantError::LongPrefix),
            Some(prefix) if prefix.contains(|c: char| c.is_control() || c.is_whitespace() || "*,".contains(c)) => {
                Err(GrantError::InvalidPrefix { role, prefix: prefix.to_owned() })
            }
            Some(prefix) => Ok(Grant { role, prefix: prefix.to_owned() }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grants_are_read_as_they_are_written() {
        for text in ["viewer", "operator:shop-", "admin:a:b/"] {
            assert_eq!(text.parse::<Grant>().unwrap().to_string(), text);
        }
        for text in ["", "root", "admin:", "admin:*", "viewer:a,admin", "viewer:\u{1b}", ":a"] {
            assert!(text.parse::<Grant>().is_err(), "{text}");
        }
    }
}
