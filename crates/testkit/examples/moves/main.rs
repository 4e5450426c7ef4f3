//! `make bench WHAT=moves`: how long a live move takes and pauses its guest, beside bare QEMU. Takes about three minutes.
//!
//! `ARGS` is the number of rounds.

mod bare;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::{Cluster, Folder, Shell, free_port, guest_image, muster_binary, wait_until};

use crate::bare::BareGuest;

const PATIENCE: Duration = Duration::from_secs(120);
const ROUNDS: usize = 25;
const RATIO_AIM: f64 = 3.0;
const PAUSE_AIM_MS: f64 = 150.0;
/// The pause between two probes, which keeps the guest nearly idle.
const PROBE_PAUSE: Duration = Duration::from_millis(5);

/// The times of one move.
#[derive(Clone, Copy)]
struct Timing {
    total: Duration,
    pause: Duration,
}

struct Round {
    bare: Timing,
    muster: Timing,
    /// The longest wait for an echo during a second move. Its probes would disturb the first.
    silence: Duration,
}

fn main() -> Result<()> {
    let rounds = std::env::args().nth(1).map_or(Ok(ROUNDS), |text| text.parse()).context("ROUNDS")?;
    ensure!(rounds > 0, "ROUNDS is 0");
    Folder::scenario("bench-moves", |folder| measure(folder, rounds));
    Ok(())
}

/// The two take turns, so that a busy moment of the host hits both.
fn measure(folder: &Folder, rounds: usize) -> Result<()> {
    let cluster = Cluster::start(folder, 3)?;
    let port = free_port()?;
    Shell::new(folder, &cluster.nodes[0]).run(&format!(
        "muster image import box {}; muster app deploy echo --image box --memory-mib 128 -p {port}:7 --wait -- nc -ll -p 7 -e cat",
        guest_image::busybox(folder).display()
    ))?;
    let mut guest = Guest::find(&cluster)?;
    let (_, hypervisor) = cluster.nodes[guest.place].hypervisors().pop().context("the guest has no hypervisor")?;
    let mut bare = BareGuest::boot_like(hypervisor, folder.path())?;
    // Each node fetches the image during its first move, which therefore does not count.
    for _ in &cluster.nodes {
        guest.move_on()?;
    }

    let terms = cluster.nodes[0].terms()?;
    let mut samples = Vec::new();
    for _ in 0..rounds {
        samples.push(Round {
            bare: bare.move_on()?,
            muster: guest.move_on()?,
            silence: longest_silence(port, || guest.move_on().map(drop))?,
        });
    }
    let later_terms = cluster.nodes[0].terms()?;
    let elections = terms.iter().filter(|(group, term)| later_terms.get(*group) != Some(term)).count();

    let print = |what: &str, figure: fn(&Round) -> Duration| print_median(what, samples.iter().map(figure).collect());
    let bare_total = print("total time, bare QEMU", |round| round.bare.total);
    let total = print("total time, muster", |round| round.muster.total);
    print("pause, bare QEMU, by its events", |round| round.bare.pause);
    let pause = print("pause, muster, by its own report", |round| round.muster.pause);
    print("longest wait for an echo through a published port, muster", |round| round.silence);
    println!("groups that had an election: {elections} of {}", terms.len());
    let verdict = |is_met| if is_met { "met" } else { "MISSED" };
    let ratio = total / bare_total;
    println!("{ratio:.2} times the time of bare QEMU; the aim of {RATIO_AIM} is {}", verdict(ratio <= RATIO_AIM));
    println!("a pause of {pause:.0} ms; the aim of {PAUSE_AIM_MS} ms is {}", verdict(pause <= PAUSE_AIM_MS));
    Ok(())
}

/// The only VM of a cluster.
struct Guest<'a> {
    cluster: &'a Cluster,
    name: String,
    /// Its host's place among the nodes.
    place: usize,
}

impl Guest<'_> {
    fn find(cluster: &Cluster) -> Result<Guest<'_>> {
        let list = cluster.nodes[0].cli_json(&["vm", "list"])?;
        let vm = &list["vms"][0];
        let name = vm["name"].as_str().with_context(|| format!("there is no VM in {list}"))?.to_owned();
        let place = cluster.nodes.iter().position(|node| vm["node"] == node.name).context("the VM is on no node")?;
        Ok(Guest { cluster, name, place })
    }

    /// Moves it to the next node. The total time is that of the whole command.
    fn move_on(&mut self) -> Result<Timing> {
        let source = &self.cluster.nodes[self.place];
        self.place = (self.place + 1) % self.cluster.nodes.len();
        let target = &self.cluster.nodes[self.place].name;
        // The commands of testkit poll for the end of a process, which would add up to a tenth.
        let mut command = Command::new(muster_binary()?);
        command.args(["vm", "move", &self.name, "--to", target, "--wait", "--api", &source.api.to_string()]);
        command.env("XDG_CONFIG_HOME", source.data_dir.with_file_name("config"));
        let began = Instant::now();
        let ended = command.output()?;
        let total = began.elapsed();
        ensure!(ended.status.success(), "the move has failed: {}", String::from_utf8_lossy(&ended.stderr));

        let view = source.cli_json(&["vm", "inspect", &self.name])?;
        let pause_ms =
            view["last_move"]["pause_ms"].as_u64().with_context(|| format!("there is no pause in {view}"))?;
        wait_until(PATIENCE, "the source's hypervisor has ended", || {
            source.hypervisors().is_empty().then_some(()).context("it runs")
        })?;
        Ok(Timing { total, pause: Duration::from_millis(pause_ms) })
    }
}

/// The longest time between two echoes of one connection while `work` runs. It includes the start of the relay.
fn longest_silence(port: u16, work: impl FnOnce() -> Result<()> + Send) -> Result<Duration> {
    let mut connection = TcpStream::connect(("127.0.0.1", port))?;
    connection.set_nodelay(true)?;
    connection.set_read_timeout(Some(PATIENCE))?;
    let mut echo = || {
        connection.write_all(b".")?;
        connection.read_exact(&mut [0]).context("the connection has broken").map(|()| Instant::now())
    };
    let mut last = echo()?;
    std::thread::scope(|scope| {
        let work = scope.spawn(work);
        let mut longest = Duration::ZERO;
        while !work.is_finished() {
            std::thread::sleep(PROBE_PAUSE);
            let now = echo()?;
            longest = longest.max(now - last);
            last = now;
        }
        work.join().expect("a move does not panic").map(|()| longest)
    })
}

/// Returns the median, in milliseconds.
fn print_median(what: &str, mut times: Vec<Duration>) -> f64 {
    times.sort_unstable();
    let count = times.len();
    let [least, median, most] = [0, count / 2, count - 1].map(|index| times[index].as_secs_f64() * 1000.0);
    println!("{what}: median {median:.0} ms, {least:.0} to {most:.0} (n = {count})");
    median
}
