//! Hooks for the simulator and for tests: mistakes that can be planted, and marks that count rare states.
//!
//! Both are calls in the code that they concern: `if planted(Plant::...)` and `mark(Mark::...)`. They work only if this
//! crate is compiled with debug assertions. In a release build the first is the constant `false` and the second is empty.
//! Both apply to the current thread: a simulated cluster runs on one thread from its beginning to its end.

mod mark;
mod plant;

pub use mark::{Mark, mark, mark_if, take_marks};
pub use plant::{Plant, plant, planted, with_plant};

/// Whether this build has the hooks. A constant carries this crate's setting into the crates that inline the calls.
const ENABLED: bool = cfg!(debug_assertions);

/// Defines an enum of unit variants with the name and the meaning of each, and the list of all.
macro_rules! table {
    ($(#[$doc:meta])* $table:ident { $($variant:ident $name:literal $meaning:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum $table {
            $(#[doc = $meaning] $variant,)*
        }

        impl $table {
            /// All of them, in the order of their definition.
            pub const ALL: &[$table] = &[$($table::$variant,)*];

            /// Its name on command lines and in reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $($table::$variant => $name,)*
                }
            }

            /// What it means, in a sentence.
            #[must_use]
            pub const fn meaning(self) -> &'static str {
                match self {
                    $($table::$variant => $meaning,)*
                }
            }
        }
    };
}
pub(crate) use table;
