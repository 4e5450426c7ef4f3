//! Seeing and operating an attached cluster.
