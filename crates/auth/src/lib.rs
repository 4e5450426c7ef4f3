//! Identities and what they may do: roles, ACLs, SCRAM and tokens.
