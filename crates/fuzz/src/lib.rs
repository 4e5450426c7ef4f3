//! A fuzz target for each decoder: it takes any bytes, and panics if a promise is broken. `make test WHAT=fuzz` runs them under libFuzzer,
//! and the test here on seeded mutations of their examples.

mod batches;
mod encodings;
mod guests;
mod registry;
mod volumes;

use base::SplitMix64;

/// One decoder, or several that read the same bytes.
pub struct Target {
    pub name: &'static str,
    /// Returns whether the input was accepted.
    pub run: fn(&[u8]) -> bool,
    /// Inputs to start from.
    pub examples: fn() -> Vec<Vec<u8>>,
}

/// All of them.
pub const TARGETS: &[Target] = &[
    Target { name: "request", run: kafka::fuzzing::decode_request, examples: requests },
    Target { name: "batch", run: batches::read, examples: batches::examples },
    Target { name: "subscription", run: coordinator::is_consumer_protocol, examples: subscriptions },
    Target { name: "pattern", run: pattern, examples: || vec![br"(orders|vm)\.[a-z]{1,9}-.*".to_vec()] },
    Target { name: "setting", run: setting, examples: settings },
    Target { name: "registry", run: registry::request, examples: registry::requests },
    Target { name: "json-schema", run: registry::json_schemas, examples: registry::json_examples },
    Target { name: "segment", run: archive::fuzzing::read, examples: archive::fuzzing::examples },
    Target { name: "peer", run: encodings::peer, examples: || encodings::fixtures(&["wire", "engine"]) },
    Target { name: "state", run: encodings::state, examples: || encodings::fixtures(&["metadata"]) },
    Target { name: "agent", run: encodings::agent, examples: || encodings::fixtures(&["wire"]) },
    Target { name: "guest-answer", run: guests::answer, examples: guests::answers },
    Target { name: "guest-request", run: guests::request, examples: guests::requests },
    Target { name: "frames", run: guestnet::fuzzing::read_frames, examples: guestnet::fuzzing::examples },
    Target { name: "erlang-message", run: beam::fuzzing::read_message, examples: beam::fuzzing::messages },
    Target { name: "erlang-text", run: beam::fuzzing::read_text, examples: beam::fuzzing::texts },
    Target { name: "token", run: encodings::token, examples: || encodings::fixtures(&["wire"]) },
    Target { name: "log", run: encodings::log, examples: encodings::logs },
    Target { name: "nbd", run: volumes::conversation, examples: volumes::conversations },
    Target { name: "volume-entry", run: volumes::entry, examples: volumes::entries },
];

fn requests() -> Vec<Vec<u8>> {
    (0..4).flat_map(|seed| kafka::fuzzing::requests(&mut SplitMix64::new(seed))).collect()
}

fn subscriptions() -> Vec<Vec<u8>> {
    let (topics, partitions, no_data) = (&b"\0\0\0\x01\0\x01t"[..], &b"\0\0\0\x01\0\0\0\x07"[..], &[0xff; 4][..]);
    vec![[&[0, 1], topics, no_data, topics, partitions].concat(), [&[0, 0], topics, partitions, no_data].concat()]
}

fn pattern(input: &[u8]) -> bool {
    coordinator::Pattern::new(&String::from_utf8_lossy(input)).map(|pattern| pattern.matches("orders.eu-1")).is_some()
}

fn setting(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let Some((key, value)) = text.split_once('=') else { return false };
    let config = [(key.to_owned(), value.to_owned())];
    let _ = (stream::topic::WriteRules::of(&config), stream::topic::Retention::of(&config));
    stream::topic::check_config(key, value).is_ok()
}

fn settings() -> Vec<Vec<u8>> {
    let all = [
        "cleanup.policy=compact, delete",
        "retention.ms=9223372036854775807",
        "min.cleanable.dirty.ratio=0.5",
        "leader.replication.throttled.replicas=0:1,2:3",
    ];
    all.map(Vec::from).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MUTANTS: u64 = 3_000;

    fn mutate(input: &mut Vec<u8>, random: &mut SplitMix64) {
        let at = random.below(input.len() as u64 + 1) as usize;
        let end = input.len().min(at + 1 + random.below(8) as usize);
        match random.below(8) {
            0 => input.truncate(at),
            1 => drop(input.drain(at..end)),
            2 => drop(input.splice(at..at, input[at..end].to_vec())),
            3 | 4 => input[at..end].fill([0, 0x7f, 0x80, 0xff][random.below(4) as usize]),
            _ => input.get_mut(at).into_iter().for_each(|byte| *byte ^= 1 << random.below(8)),
        }
    }

    #[test]
    fn every_decoder_withstands_mutations_of_valid_input() {
        for Target { name, run, examples } in TARGETS {
            let valid: Vec<Vec<u8>> = examples().into_iter().filter(|input| run(input)).collect();
            assert!(!valid.is_empty(), "{name} accepts none of its examples");
            let mut refused = 0;
            for (seed, mut input) in (0..MUTANTS).zip(valid.into_iter().cycle()) {
                let mut random = SplitMix64::new(seed);
                (0..=seed % 3).for_each(|_| mutate(&mut input, &mut random));
                let accepted = std::panic::catch_unwind(|| run(&input));
                refused += u64::from(!accepted.unwrap_or_else(|_| panic!("{name}, seed {seed}: {input:02x?}")));
            }
            assert!(refused > 0, "{name} accepts everything");
        }
    }
}
