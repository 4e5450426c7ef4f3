//! Sends a topic as Parquet files that all have the same columns.

use std::sync::Arc;

use datafusion::error::Result;
use datafusion::parquet::arrow::ArrowWriter;
use datafusion::parquet::arrow::arrow_writer::ArrowWriterOptions;
use datafusion::prelude::{SessionConfig, SessionContext};
use futures::TryStreamExt;
use query_protocol::{Output, Summary};

use crate::node;
use crate::parts::{GROUP_BYTES, writer_properties};
use crate::table::{Effort, TopicTable};

/// The caller keeps a file in memory until it is complete.
const FILE_BYTES: usize = 64 << 20;
const PIECE_BYTES: usize = 768 << 10;

pub async fn run(topic: String) -> Result<Summary> {
    let table = TopicTable::open(topic, Effort::COMPLETE).await?;
    let session = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(1));
    let mut batches = session.read_table(Arc::new(table))?.execute_stream().await?;
    let mut summary = Summary::default();
    let mut next = batches.try_next().await?;
    // An empty topic gives one file, so that readers find its columns.
    for number in 0_u32.. {
        // Without Arrow's schema, readers choose their usual type for strings.
        let options = ArrowWriterOptions::new().with_properties(writer_properties()).with_skip_arrow_metadata(true);
        let mut writer = ArrowWriter::try_new_with_options(Vec::new(), batches.schema(), options)?;
        let name = format!("part-{number:05}.parquet");
        while let Some(batch) = next.as_ref().filter(|_| writer.bytes_written() < FILE_BYTES) {
            summary.rows += batch.num_rows() as u64;
            writer.write(batch)?;
            if writer.memory_size() > GROUP_BYTES {
                writer.flush()?;
            }
            send(&name, &std::mem::take(writer.inner_mut()));
            next = batches.try_next().await?;
        }
        send(&name, &writer.into_inner()?);
        node::emit(&Output::File { name, data: String::new(), is_complete: true });
        if next.is_none() {
            break;
        }
    }
    Ok(summary)
}

fn send(name: &str, bytes: &[u8]) {
    for piece in bytes.chunks(PIECE_BYTES) {
        node::emit(&Output::File {
            name: name.to_owned(),
            data: data_encoding::BASE64.encode(piece),
            is_complete: false,
        });
    }
}
