//! Who gets which producer id and epoch.

use super::*;
use TransactionError::{ConcurrentTransactions, InvalidProducerIdMapping, ProducerFenced};

#[test]
fn each_instance_gets_the_next_epoch_and_fences_the_one_before() {
    let mut world = World::new();
    assert_eq!(world.init(None), Ok(producer(5_000, 0)));
    assert_eq!(world.init(None), Ok(producer(5_000, 1)));
    assert_eq!(world.add(producer(5_000, 0), ORDERS), Err(ProducerFenced));
    assert_eq!(world.end(producer(5_000, 0), true), Err(ProducerFenced));
    assert_eq!(world.add(producer(4_999, 1), ORDERS), Err(InvalidProducerIdMapping));
    assert!(world.add(producer(5_000, 1), ORDERS).is_ok());
}

#[test]
fn a_producer_goes_on_after_an_error_unless_it_was_replaced() {
    let mut world = World::new();
    let first = world.init(None).expect("an id");
    let second = producer(5_000, 1);
    assert_eq!(world.init(Some(first)), Ok(second));
    assert_eq!(world.init(Some(first)), Ok(second), "the answer was lost");
    assert_eq!(world.init(None), Ok(producer(5_000, 2)));
    assert_eq!((world.init(Some(first)), world.init(Some(second))), (Err(ProducerFenced), Err(ProducerFenced)));
}

#[test]
fn after_a_setback_a_producer_id_ends_nothing_and_begins_nothing() {
    let mut world = World::new();
    let old = world.init(None).expect("an id");
    world.add(old, ORDERS).expect("it begins");
    world.settings.setbacks = 1;
    assert_eq!(world.end(old, true), Err(InvalidProducerIdMapping));
    assert_eq!(world.add(old, BILLS), Err(InvalidProducerIdMapping));
    world.pass(Millis(1));
    assert!(matches!(world.told[..], [(ORDERS, Marker { commit: false, .. })]));
    world.confirm_all();
    let new = producer(5_001, 0);
    assert_eq!(world.init(None), Ok(new));
    assert!(world.add(new, ORDERS).is_ok());
}

#[test]
fn a_new_instance_aborts_the_open_transaction() {
    let mut world = World::new();
    let old = world.init(None).expect("an id");
    let number = world.add(old, ORDERS).expect("added");
    assert_eq!(world.init(None), Err(ConcurrentTransactions));
    let fence = Marker { producer_id: 5_000, epoch: 1, number: Some(number), commit: false };
    assert_eq!(world.told, [(ORDERS, fence)], "the old instance writes no more");
    assert_eq!(world.end(old, true), Err(ProducerFenced));
    assert_eq!(world.init(None), Err(ConcurrentTransactions), "until the partition knows");
    world.confirm_all();
    assert_eq!(world.init(None), Ok(producer(5_000, 2)));
}

/// Its epoch is one that nobody has used, so it need not be raised again.
#[test]
fn a_producer_that_forgot_its_own_transaction_goes_on_behind_it() {
    let mut world = World::new();
    let first = world.init(None).expect("an id");
    world.add(first, ORDERS).expect("added");
    assert_eq!(world.init(Some(first)), Err(ConcurrentTransactions));
    world.confirm_all();
    assert_eq!(world.init(Some(first)), Ok(producer(5_000, 1)));
}

/// Kafka would let it.
#[test]
fn a_replaced_producer_aborts_nothing() {
    let mut world = World::new();
    let old = world.init(None).expect("an id");
    let new = world.init(None).expect("an epoch");
    world.add(new, ORDERS).expect("added");
    assert_eq!(world.init(Some(old)), Err(ProducerFenced));
    assert_eq!(world.state(), Some(TransactionState::Ongoing));
}

#[test]
fn when_epochs_run_out_there_is_a_new_producer_id() {
    let mut world = World::new();
    let last = world.last_epoch();
    let new = producer(5_001, 0);
    assert_eq!(world.init(Some(last)), Ok(new));
    assert_eq!(world.init(Some(last)), Ok(new), "the answer was lost");
    assert_eq!(world.add(last, ORDERS), Err(InvalidProducerIdMapping));
    // One epoch is left to fence the last one that was given.
    for named in [false, true] {
        let mut world = World::new();
        let last = world.last_epoch();
        world.add(last, ORDERS).expect("added");
        let named = named.then_some(last);
        assert_eq!(world.init(named), Err(ConcurrentTransactions));
        assert_eq!(world.told[0].1.epoch, i16::MAX);
        world.confirm_all();
        assert_eq!(world.init(named), Ok(new));
    }
}

#[test]
fn without_a_producer_id_at_hand_clients_ask_again() {
    let mut world = World::new();
    let none = Cell::new(None);
    let view = TransactionsView {
        settings: Settings::DEFAULT,
        transactions: &world.transactions,
        now: world.now,
        producer_id: &none,
    };
    let init = TransactionsRequest::Init(Init { id: ID.into(), timeout_ms: 1, producer: None });
    let actions = world.coordinator.request(&view, Ticket(1), init);
    let busy = TransactionsReply::Refused(TransactionError::Busy);
    assert_eq!(actions, [TransactionAction::Answer(Ticket(1), busy)]);
}

#[test]
fn what_cannot_be_is_refused() {
    let mut world = World::new();
    let mut init = |id: &str, timeout_ms| {
        let ticket = world.ask(TransactionsRequest::Init(Init { id: id.into(), timeout_ms, producer: None }));
        world.producer(ticket).expect_err("it is refused")
    };
    assert_eq!(init("", 1_000), TransactionError::InvalidTransactionalId);
    assert_eq!(init(&"x".repeat(2_000), 1_000), TransactionError::InvalidTransactionalId);
    for timeout_ms in [i32::MIN, -1, 0, 900_001, i32::MAX] {
        assert_eq!(init(ID, timeout_ms), TransactionError::InvalidTransactionTimeout);
    }
}
