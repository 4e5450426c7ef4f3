//! Users, tokens and roles.
