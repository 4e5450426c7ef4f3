//! The cluster record repeats what the witnesses of the journals say, at each start and stop. A journal that was replaced by an
//! older copy, witness and all, is then refused like one that lacks its newest file.

use std::io::{ErrorKind, Write};
use std::path::Path;

use journal::{FileId, LogEnd};

use crate::data_dir::ClusterRecord;
use crate::error::NodeError;
use crate::journals::Journals;

/// Brings the witnesses and the record up to whichever knows more. The caller saves the record.
pub(crate) fn align(journals: &Journals, record: &mut ClusterRecord) -> Result<(), NodeError> {
    let ends = record.log_ends.get_or_insert_default();
    ends.resize(journals.engines.count(), (0, 0));
    for (engine, (segment, lsn)) in journals.engines.all().zip(ends) {
        let path = journals.dir(engine).join(FileId::WITNESS.name());
        let recorded = LogEnd { segment: *segment, lsn: *lsn };
        let witnessed = match doors::files::read_small(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => LogEnd::default(),
            read => LogEnd::from_witness(&read.map_err(NodeError::file("read", &path))?),
        };
        if witnessed < recorded {
            write(&path, recorded).map_err(NodeError::file("write", &path))?;
        } else {
            *segment = witnessed.segment;
            *lsn = witnessed.lsn;
        }
    }
    Ok(())
}

/// It writes in place, which a full disk allows.
fn write(path: &Path, end: LogEnd) -> std::io::Result<()> {
    std::fs::File::options().write(true).create(true).truncate(false).open(path)?.write_all(&end.to_witness())
}
