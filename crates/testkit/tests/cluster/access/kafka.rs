//! Logins and ACLs of Kafka clients.
