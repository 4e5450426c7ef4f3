//! TLS for clients: the cluster's certificate authority, and both ends of a connection.
