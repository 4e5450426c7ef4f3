//! `logs` and `exec` take the name of a VM or of an app, and `logs` also that of a job. The three share their names.

use base::ErrorCode;
use clap::ArgMatches;
use operations::outputs::AppView;
use rpc::OpError;
use serde_json::{Value, json};

use crate::client::Client;
use crate::requests::{decode, spec};
use crate::{remote, terminal};

pub(crate) fn logs(args: &ArgMatches) -> anyhow::Result<()> {
    let client = remote::client(args);
    let name = args.get_one::<String>("name").map_or("", String::as_str);
    let operation = if find(&client, "app.inspect", name)?.is_some() {
        "app.logs"
    } else if find(&client, "job.inspect", name)?.is_some() {
        "job.logs"
    } else {
        "vm.logs"
    };
    let mut input = json!({ "name": name, "follow": args.get_flag("follow") });
    if let Some(tail) = args.get_one::<u32>("tail") {
        if operation == "job.logs" {
            return Err(terminal::misuse("--tail is not for jobs: pipe the output into `tail`"));
        }
        input["tail"] = json!(tail);
    }
    let spec = spec(operation);
    let shown = rpc::validate(spec.input(), &mut input)
        .and_then(|()| remote::show(&client, spec, &input, remote::format(args)));
    Ok(shown.map_err(|error| frontends::cli::as_typed(spec, error))?)
}

/// The VM that `name` stands for: of an app, a replica that is ready, or else one that runs.
pub(crate) fn vm_of(client: &Client, name: &str) -> Result<String, OpError> {
    let Some(app) = find(client, "app.inspect", name)? else { return Ok(name.to_owned()) };
    let app: AppView = decode(spec("app.inspect"), &app)?;
    let replica =
        ["ready", "unready", "starting"].iter().find_map(|state| app.vms.iter().find(|vm| vm.state == *state));
    replica.map(|vm| vm.name.clone()).ok_or_else(|| {
        OpError::failed_precondition(format!("app {name} has no running replica"))
            .hint(format!("see `muster app inspect {name}`"))
    })
}

/// Only an unreachable node is an error. The command's own call explains any other refusal.
fn find(client: &Client, operation: &str, name: &str) -> Result<Option<Value>, OpError> {
    let mut input = json!({ "name": name });
    if spec(operation).fields().any(|(field, _)| field == "stale") {
        input["stale"] = true.into();
    }
    match client.value(spec(operation), &input) {
        Err(error) if error.code == ErrorCode::Unreachable => Err(error),
        answer => Ok(answer.ok()),
    }
}
