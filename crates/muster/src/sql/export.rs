//! Stores the files of an export in a directory of this machine, or in S3.

use std::path::PathBuf;

use anyhow::Context;
use backup::{S3Options, Store};
use clap::ArgMatches;
use data_encoding::BASE64;
use operations::outputs::ExportItem;
use rpc::OpError;
use serde_json::json;

use super::progress::ProgressLine;
use crate::client::route::setting;
use crate::{output, remote};

/// Hadoop's and Spark's mark of a complete set of files.
const COMPLETE: &str = "_SUCCESS";

pub(crate) fn export(topic_args: &ArgMatches) -> anyhow::Result<()> {
    let args = topic_args.subcommand_matches("export").expect("it was matched");
    let to = args.get_one::<String>("to").expect("it is required");
    let spec = super::spec("topic.export");
    let mut input = frontends::cli::fields(spec, args)?.into();
    rpc::validate(spec.input(), &mut input)?;
    let items = remote::client(args).stream(spec, &input)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let store = runtime.block_on(open(to, args))?;
    let put = |name: &str, bytes| runtime.block_on(store.backend().put(name, bytes));
    let mut progress = ProgressLine::new(false);
    let mut file = Vec::new();
    let mut names = Vec::new();
    let mut bytes = 0;
    for item in items {
        let item = item.map_err(|error| {
            if names.is_empty() {
                error
            } else {
                error.hint(format!("the files in {to} are incomplete: remove them, and export again"))
            }
        })?;
        let item: ExportItem = serde_json::from_value(item)?;
        progress.show(item.progress.as_ref());
        if let Some(piece) = item.file {
            file.extend(BASE64.decode(piece.data.as_bytes())?);
            if piece.complete {
                bytes += file.len();
                put(&piece.name, std::mem::take(&mut file))?;
                names.push(piece.name);
            }
        }
        if let Some(summary) = item.summary {
            put(COMPLETE, Vec::new())?;
            super::warn(&summary);
            let text = format!("exported {} records to {to} ({})", summary.rows, rpc::human::size(bytes as u64));
            let result = json!({ "to": to, "records": summary.rows, "files": names, "bytes": bytes, "warnings": summary.warnings });
            return output::print_result(remote::format(args), &result, text);
        }
    }
    Err(super::incomplete())
}

async fn open(to: &str, args: &ArgMatches) -> anyhow::Result<Store> {
    let store = if to.contains("://") {
        Store::at(to, &s3_options(args)?, true).await?
    } else {
        let path = std::fs::create_dir_all(to)
            .and_then(|()| std::fs::canonicalize(to))
            .with_context(|| format!("cannot create {to}"))?;
        Store::at(&path.to_string_lossy(), &S3Options::default(), false).await?
    };
    if !store.backend().list("").await?.is_empty() {
        let error = OpError::failed_precondition(format!(
            "{to} is not empty, and readers would mix its files with the new ones"
        ));
        return Err(error.hint("choose a new directory or prefix").into());
    }
    Ok(store)
}

fn s3_options(args: &ArgMatches) -> anyhow::Result<S3Options> {
    let text = |flag, variable| args.get_one::<String>(flag).cloned().or_else(|| setting(variable));
    let secret = |flag, variable| match args.get_one::<PathBuf>(flag) {
        Some(path) => super::read_file(path).map(|text| Some(text.trim().to_owned())),
        None => Ok(setting(variable)),
    };
    Ok(S3Options {
        endpoint: text("endpoint", "AWS_ENDPOINT_URL"),
        region: text("region", "AWS_REGION"),
        access_key_id: text("access-key-id", "AWS_ACCESS_KEY_ID"),
        secret_access_key: secret("secret-access-key-file", "AWS_SECRET_ACCESS_KEY")?,
        session_token: secret("session-token-file", "AWS_SESSION_TOKEN")?,
        virtual_host: args.get_flag("virtual-host"),
    })
}
