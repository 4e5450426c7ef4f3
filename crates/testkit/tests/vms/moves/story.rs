//! PostgreSQL and the example project keep working while their guests move.

use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use serde_json::Value;
use testkit::web_load::{during, get};
use testkit::{Cluster, Folder, Node, Shell, Start, builds, free_port, wait_until};

use crate::disks::LIMIT;
use crate::witness::{PATIENCE, isolated};

/// The host name under which every node's entrance serves the shop.
const SHOP: &str = "shop.test";
/// Given to the loopback device of the test's own network, because guests cannot reach 127.0.0.1.
const HOST_ADDRESS: &str = "192.0.2.1";
/// The connections of each pgbench.
const CONNECTIONS: usize = 2;

/// `import NAME:TAG` imports a stand-in for that public image, uncompressed because that is faster. `psql` asks the database in
/// the VM `$DB`.
const FUNCTIONS: &str = r#"BIN=/usr/lib/postgresql/15/bin; export POSTGRES_PASSWORD=secret
    import() { skopeo copy -q "oci:$IMAGES/layout:${1%:*}" docker-archive:image.tar; muster image import $1 image.tar; rm image.tar; }
    psql() { muster exec $DB -- $BIN/psql -U postgres -Atc "$1"; }"#;
/// Does what the example's Dockerfile does, without the cost of a builder. Compose builds no service that names an image.
const WEB_IMAGE: &str = r#"skopeo copy -q "oci:$IMAGES/layout:python" oci:web:latest
    tar -C shop --owner 0 --group 0 --mode a+rX --transform s/^web/app/ -cf app.tar web
    umoci raw add-layer --image web:latest app.tar
    umoci config --image web:latest --config.workingdir /app --config.user nobody --config.cmd python3 --config.cmd web.py
    skopeo copy -q oci:web:latest docker-archive:web.tar; muster image import shop-web web.tar"#;
const BALANCED: &str = "select (select sum(abalance) from pgbench_accounts) = sum(delta) \
                        and (select sum(tbalance) from pgbench_tellers) = sum(delta) \
                        and (select sum(bbalance) from pgbench_branches) = sum(delta) from pgbench_history";

#[test]
#[ignore = "part of the vms suite"]
fn every_host_of_the_shop_is_rebooted_under_load() -> Result<()> {
    isolated("serviced-hosts", |folder| {
        let (mut cluster, entrances) = start_with_entrances(folder)?;
        let shell = user_shell(folder, &cluster.nodes[0])?;
        deploy_shop(&shell)?;
        let database = Database::prepare(&shell, &cluster.nodes[0], "shop-db", "")?;
        // The rate leaves the processors to the shop.
        let pgbench = database.start_pgbench("-h shop-db --rate 5")?;
        let customers = Customers::new(&entrances);
        customers.visit()?;
        shell.soon_says(&format!("curl -sH 'Host: {SHOP}' {}", entrances[0]), "item-0")?;
        let before = guests(&cluster.nodes[0])?;

        let tally = during(
            || customers.visit(),
            || {
                for (place, entrance) in entrances.iter().enumerate() {
                    service(folder, &mut cluster, place, *entrance, &customers)?;
                    database.await_transactions(CONNECTIONS)?;
                }
                Ok(())
            },
        )?;
        ensure!(tally.failures.is_empty(), "requests have failed: {:?}", tally.failures);
        let after = guests(&cluster.nodes[0])?;
        ensure!(after == before, "guests have restarted: {before:?} became {after:?}");

        let commits = pgbench.finish()?;
        let orders = customers.confirmed.into_inner();
        wait_until(PATIENCE, "every confirmed order is stored once", || {
            let page = get(entrances[0], SHOP, "/")?;
            let mut stored: Vec<usize> =
                page.lines().map(|line| line.trim_start_matches("item-").parse()).collect::<Result<_, _>>()?;
            stored.sort_unstable();
            ensure!(stored == orders, "{orders:?} were confirmed, and {stored:?} are stored");
            Ok(())
        })?;
        database.ensure_unharmed(&cluster.nodes[0], commits)?;
        println!(
            "{} orders and {commits} commits are kept; the slowest visit took {:.1?}",
            orders.len(),
            tally.slowest
        );
        Ok(())
    })
}

#[test]
#[ignore = "part of the vms suite"]
fn postgresql_moves_with_its_local_volume() -> Result<()> {
    isolated("pgbench-local", |folder| move_under_pgbench(folder, 1))
}

#[test]
#[ignore = "part of the vms suite"]
fn postgresql_moves_on_a_replicated_volume() -> Result<()> {
    isolated("pgbench-replicated", |folder| move_under_pgbench(folder, 3))
}

/// Moves the database from node to node. One pgbench uses the app's name, so its connections move along. The
/// other uses the published port, so the first host relays its connections to all later ones.
fn move_under_pgbench(folder: &Folder, replicas: usize) -> Result<()> {
    let rounds = testkit::rounds(3, 6)?;
    let cluster = Cluster::start(folder, 3)?;
    let node = &cluster.nodes[0];
    let shell = user_shell(folder, node)?;
    shell.run(&format!(
        "ip address add {HOST_ADDRESS}/32 dev lo; import postgres:17; muster volume create data --size 1G --replicas {replicas}
         muster app deploy db --image postgres:17 --memory-mib 384 --volume data:/var/lib/postgresql/data \
             --env POSTGRES_PASSWORD=secret --publish {HOST_ADDRESS}:5432:5432 --ready-timeout 10m --wait"
    ))?;
    let database = Database::prepare(&shell, node, "db", "--node node1")?;
    let direct = database.start_pgbench("-h db")?;
    let relayed = database.start_pgbench(&format!("-h {HOST_ADDRESS}"))?;
    database.await_transactions(2 * CONNECTIONS)?;
    let before = guests(node)?;

    let vm = &database.vm;
    let first = node.cli_json(&["vm", "inspect", vm])?["node"].clone();
    let first = cluster.nodes.iter().position(|node| first == node.name).context("the database is on no node")?;
    let mut pauses_ms = Vec::new();
    let mut durations_ms = Vec::new();
    for round in 1..=rounds {
        let target = &cluster.nodes[(first + round) % 3].name;
        shell.run(&format!("muster vm move {vm} --to {target} --wait")).with_context(|| format!("move {round}"))?;
        let view = node.cli_json(&["vm", "inspect", vm])?;
        let moved = &view["last_move"];
        ensure!(view["node"] == *target && moved["stage"] == "moved", "move {round}: {view}");
        println!("move {round}: {}", moved["summary"]);
        pauses_ms.push(moved["pause_ms"].as_u64().with_context(|| format!("there is no pause in {moved}"))?);
        durations_ms.push(moved["duration_ms"].as_u64().with_context(|| format!("there is no duration in {moved}"))?);
        database.await_transactions(2 * CONNECTIONS).with_context(|| format!("after move {round}"))?;
    }

    let commits = direct.finish()? + relayed.finish()?;
    let after = guests(node)?;
    ensure!(after == before, "guests have restarted: {before:?} became {after:?}");
    database.ensure_unharmed(node, commits)?;
    println!("{commits} commits in {rounds} moves");
    for (what, mut times) in [("pause", pauses_ms), ("duration", durations_ms)] {
        times.sort_unstable();
        println!("{what}: median {} ms, worst {} ms", times[rounds / 2], times[rounds - 1]);
    }
    Ok(())
}

fn user_shell(folder: &Folder, node: &Node) -> Result<Shell> {
    let images = format!("IMAGES='{}'", builds::images()?.display());
    Ok(Shell::new(folder, node).with_patience(LIMIT).with(&images).with(FUNCTIONS))
}

/// Of the nodes on one machine only one has an app's published port, but each has its own entrance.
fn start_with_entrances(folder: &Folder) -> Result<(Cluster, Vec<SocketAddr>)> {
    let mut cluster = Cluster::prepare(folder, 3)?;
    let mut entrances = Vec::new();
    for node in &mut cluster.nodes {
        let entrance = SocketAddr::from(([127, 0, 0, 1], free_port()?));
        node.arguments.push(format!("--http-listen={entrance}"));
        entrances.push(entrance);
    }
    cluster.form()?;
    cluster.wait_ready(PATIENCE)?;
    Ok((cluster, entrances))
}

fn deploy_shop(shell: &Shell) -> Result<()> {
    shell.run(&format!("cp -r '{}/../../examples/shop' .", env!("CARGO_MANIFEST_DIR")))?;
    for script in ["import nginx:1.27", "import postgres:17", WEB_IMAGE] {
        shell.run(script)?;
    }
    shell.run(&format!(
        "cd shop; echo 'services: {{web: {{image: shop-web}}, front: {{x-muster: {{host: {SHOP}}}}}}}' >compose.override.yaml
         muster topic create shop-orders; muster apply --yes --wait"
    ))?;
    Ok(())
}

/// Drains a host, reboots it and takes it back. Customers visit it whenever it runs.
fn service(
    folder: &Folder,
    cluster: &mut Cluster,
    place: usize,
    entrance: SocketAddr,
    customers: &Customers,
) -> Result<()> {
    let name = cluster.nodes[place].name.clone();
    let other = &cluster.nodes[(place + 1) % 3];
    let shell = Shell::new(folder, other).with_patience(LIMIT);
    let answer = other.cli_json(&["node", "drain", &name, "--dry-run"])?;
    let plan = answer["plan"].as_array().with_context(|| format!("there is no plan in {answer}"))?;
    let all_move = plan.iter().all(|vm| vm["action"] == "moves");
    ensure!(all_move && plan.len() == cluster.nodes[place].hypervisors().len(), "not every guest would move: {answer}");
    print!("{}", shell.run(&format!("muster node drain {name} --wait"))?);
    wait_until(PATIENCE, "the drained host has no guest", || {
        let left = cluster.nodes[place].hypervisors();
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })?;
    customers.await_visits()?;

    customers.entrances.lock().retain(|open| *open != entrance);
    cluster.nodes[place].kill_machine()?;
    customers.await_visits()?;
    cluster.nodes[place].start(&Start::Up)?;
    cluster.wait_ready(PATIENCE)?;
    customers.entrances.lock().push(entrance);
    shell.run(&format!("muster node resume {name}"))?;
    customers.await_visits()
}

/// The name, epoch and incarnation of every VM. A restart or a replacement would change them.
fn guests(node: &Node) -> Result<Vec<String>> {
    let identity = |vm: &Value| format!("{} {} {}", vm["name"], vm["epoch"], vm["incarnation"]);
    Ok(vms(node)?.iter().map(identity).collect())
}

/// The name of an app's only running replica.
fn replica(node: &Node, app: &str) -> Result<String> {
    let vms = vms(node)?;
    let mut running = vms.iter().filter(|vm| vm["phase"] == "Running").filter_map(|vm| vm["name"].as_str());
    let name = running.find(|name| name.starts_with(app));
    name.map(str::to_owned).with_context(|| format!("{app} has no replica among {vms:?}"))
}

fn vms(node: &Node) -> Result<Vec<Value>> {
    node.cli_json(&["vm", "list"])?["vms"].as_array().cloned().context("there is no list of VMs")
}

/// The shop's clients, who use the entrances in turn and never retry.
struct Customers {
    /// Those of the running hosts. A visit holds the lock, so a host is never killed in the middle of its own request.
    entrances: Mutex<Vec<SocketAddr>>,
    visits: AtomicUsize,
    /// The numbers of the items that the shop has confirmed, in ascending order.
    confirmed: Mutex<Vec<usize>>,
}

impl Customers {
    fn new(entrances: &[SocketAddr]) -> Customers {
        Customers {
            entrances: Mutex::new(entrances.to_vec()),
            visits: AtomicUsize::new(0),
            confirmed: Mutex::default(),
        }
    }

    /// Orders an item, which needs the topic, and lists the orders, which needs the database.
    fn visit(&self) -> Result<String> {
        let entrances = self.entrances.lock();
        let number = self.visits.fetch_add(1, Ordering::Relaxed);
        let entrance = entrances[number % entrances.len()];
        let answer =
            order(entrance, &format!("item-{number}")).with_context(|| format!("order {number} at {entrance}"))?;
        self.confirmed.lock().push(number);
        get(entrance, SHOP, "/").with_context(|| format!("list {number} at {entrance}"))?;
        Ok(answer)
    }

    /// Waits until each running host has had a whole visit.
    fn await_visits(&self) -> Result<()> {
        let hosts = self.entrances.lock().len();
        let enough = self.visits.load(Ordering::Relaxed) + hosts + 1;
        wait_until(PATIENCE, "customers visit every running host", || {
            let visits = self.visits.load(Ordering::Relaxed);
            ensure!(visits >= enough, "{visits} of {enough} visits have begun");
            Ok(())
        })
    }
}

fn order(entrance: SocketAddr, item: &str) -> Result<String> {
    let host = format!("Host: {SHOP}");
    let arguments = ["-sS", "--noproxy", "*", "--fail-with-body", "-H", &host, "-d", item, &entrance.to_string()];
    let answer = testkit::run("curl", &arguments, Stdio::null(), PATIENCE)?;
    ensure!(answer.status.success() && answer.stdout == b"ordered\n", "{}", answer.text());
    Ok(answer.text())
}

/// An app that runs PostgreSQL with the tables of pgbench, and the VM `client` beside it.
struct Database {
    app: String,
    /// The app's only replica.
    vm: String,
    shell: Shell,
    started: String,
}

impl Database {
    fn prepare(shell: &Shell, node: &Node, app: &str, client_flags: &str) -> Result<Database> {
        let vm = replica(node, app)?;
        let shell = shell.with(&format!("DB={vm}"));
        shell.run(&format!(
            "muster vm create client --image postgres:17 --memory-mib 128 --env PGPASSWORD=secret {client_flags} -- tail -f /dev/null
             muster exec $DB -- $BIN/pgbench -U postgres -iq -I dtGvp postgres; muster vm wait client"
        ))?;
        let started = shell.run("psql 'select pg_postmaster_start_time()'")?;
        Ok(Database { app: app.to_owned(), vm, shell, started })
    }

    fn start_pgbench(&self, flags: &str) -> Result<Pgbench> {
        let folder = self.shell.run("muster exec client -- mktemp -d")?;
        let shell = self.shell.with(&format!("RUN={}", folder.trim()));
        shell.run(&format!(
            r#"muster exec client -- sh -c "cd $RUN; ($BIN/pgbench -U postgres -n -c {CONNECTIONS} -T 86400 {flags} postgres &
                   echo \$! >pid; wait \$!; echo exit code \$?) >report 2>&1 &""#
        ))?;
        Ok(Pgbench { shell })
    }

    /// Waits until that many connections of pgbench have each sent another statement.
    fn await_transactions(&self, connections: usize) -> Result<()> {
        let now = self.shell.run("psql 'select now()'")?;
        let active = format!(
            "select count(*) from pg_stat_activity where application_name = 'pgbench' and query_start > '{}'",
            now.trim()
        );
        let waited = self.shell.soon_says(&format!("echo \"[$(psql \"{active}\")]\""), &format!("[{connections}]"));
        waited.with_context(|| {
            let reports = self.shell.run("muster exec client -- sh -c 'cat /tmp/*/report'");
            format!("pgbench says: {}", reports.unwrap_or_else(|error| error.to_string()))
        })
    }

    /// The server has never restarted, has exactly the commits that pgbench was confirmed, and is intact.
    fn ensure_unharmed(&self, node: &Node, commits: u64) -> Result<()> {
        let started = self.shell.run("psql 'select pg_postmaster_start_time()'")?;
        ensure!(started == self.started, "PostgreSQL started at {} and again at {started}", self.started);
        // The guest's caches would hide a damaged disk, so a new guest is asked.
        self.shell.run(&format!("muster app restart {} --wait", self.app))?;
        let shell = self.shell.with(&format!("DB={}", replica(node, &self.app)?));
        let count = "psql 'select count(*) from pgbench_history'";
        let stored = wait_until(PATIENCE, "PostgreSQL answers again", || shell.run(count))?;
        ensure!(stored.trim() == commits.to_string(), "{commits} commits were confirmed, and {stored} are stored");
        ensure!(shell.run(&format!("psql '{BALANCED}'"))? == "t\n", "the accounts are not balanced");
        shell
            .run("muster exec $DB -- $BIN/pg_amcheck -U postgres --install-missing --heapallindexed postgres")
            .map(drop)
    }
}

/// A pgbench in the VM `client`. It never reconnects, and reports a broken connection in its exit code.
struct Pgbench {
    shell: Shell,
}

impl Pgbench {
    /// Ends it as its own timer would, and returns the number of its commits.
    fn finish(self) -> Result<u64> {
        self.shell
            .run(r#"muster exec client -- sh -c "cd $RUN; kill -ALRM \$(cat pid) || { cat report; exit 1; }""#)?;
        let show = "muster exec client -- cat $RUN/report";
        self.shell.soon_says(show, "exit code")?;
        let report = self.shell.run(show)?;
        let is_clean = report.contains("exit code 0") && report.contains("number of failed transactions: 0 ");
        ensure!(is_clean, "pgbench has failed: {report}");
        let commits = report.lines().find_map(|line| line.strip_prefix("number of transactions actually processed: "));
        Ok(commits.with_context(|| format!("there is no count in {report}"))?.parse()?)
    }
}
