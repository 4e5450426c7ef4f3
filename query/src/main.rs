//! The query engine of muster: a process that a node starts for one job (docs/contribute/design/queries.md).
//!
//! Invariants: it reads records only from its node, and opens no files but the parts that the node names. No statement can
//! name a file or URL. Since a process has one job, that job's state may be global, and any thread may end it.

mod error;
mod export;
mod node;
mod pacing;
mod parts;
mod records;
mod report;
mod search;
mod sql;
mod table;
mod watchdog;

use std::path::PathBuf;
use std::process::ExitCode;

use base::ErrorCode;
use datafusion::error::Result;
use query_protocol::{Error, Job, Output, Start, Summary};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const STACK_BYTES: usize = 32 << 20;

fn main() -> ExitCode {
    // Free pages count against the watchdog's limit, so they are purged every second, and also in ranges below a huge page.
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_mult, 1);
    mimalloc::option_set(mimalloc::sys::mi_option_allow_thp, 1);
    let mut arguments = std::env::args_os().skip(1);
    let directory = arguments.next().map(PathBuf::from);
    let Some((directory, memory_mib)) =
        directory.zip(arguments.next().and_then(|it| it.to_str()?.parse::<usize>().ok()))
    else {
        eprintln!("a node of muster starts this program; run `muster sql`");
        return ExitCode::from(2);
    };
    // Otherwise `top` would show the number of the file in memory from which it was started.
    let _ = rustix::thread::set_name(c"muster-query");
    let Ok(start) = node::connect() else { return ExitCode::FAILURE };
    std::panic::set_hook(Box::new(|panic| node::fail(error::of_panic(panic))));
    parts::set_directory(directory);
    if matches!(start.job, Job::Build { .. }) {
        // Parts have to keep up with the producers, so building them is not paced.
        watchdog::start(parts::BUILD_MEMORY_BYTES.max(memory_mib << 20));
    } else {
        pacing::start();
        watchdog::start(memory_mib << 20);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().thread_stack_size(STACK_BYTES).enable_time().build();
    let runtime = runtime.unwrap_or_else(|error| node::fail(Error::new(ErrorCode::Busy, error.to_string())));
    let text = if let Job::Sql(sql) = &start.job { sql.text.clone() } else { String::new() };
    match runtime.block_on(runtime.spawn(run(start))).expect("a panic ends the process") {
        Ok(summary) => {
            node::finish(&Output::Done(Summary { read: report::progress(), warnings: report::warnings(), ..summary }))
        }
        Err(failure) => node::fail(error::explain(&failure, &text)),
    }
}

async fn run(Start { job, user }: Start) -> Result<Summary> {
    match job {
        Job::Sql(sql) => sql::run(&sql, &user).await,
        Job::Search { topic, text, partition, limit } => search::run(topic, &text, partition, limit).await,
        Job::Export { topic } => export::run(topic).await,
        Job::Build { topic, partition, kind, offsets } => parts::build(topic, partition, kind, offsets).await,
    }
}
