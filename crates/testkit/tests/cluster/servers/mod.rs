//! Other people's servers: real ones where a package has one, and imitations of the rest.

mod imitated;
mod real;
