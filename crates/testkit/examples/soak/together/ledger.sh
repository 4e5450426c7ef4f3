# The loads of the scenario, and the comparison. Each load appends what was confirmed to the file confirmed-NAME.
# shellcheck shell=sh

LEDGERS='rows orders mails words remote'
BIN=/usr/lib/postgresql/15/bin

muster() { MUSTER_API=$(cat api) "$MUSTER_BIN" "$@"; }
psql() { MUSTER_API=$(cat api) timeout 60 "$MUSTER_BIN" exec db -- $BIN/psql -U postgres -At "$@"; }
consume() { kcat -b "$(cat brokers)" -C -q -e -t "$1" | cut -d' ' -f1; }
schedule_backups() { muster backup schedule --store "$PWD/backups" --every 2m --keep 2; }

set_up() {
    for name in $LEDGERS; do : >"confirmed-$name"; done
    "$MUSTER_BIN" topic create remote --partitions 2
    mkdir backups
    muster tier configure "$PWD/store"
    muster topic create orders --partitions 3 --config remote.storage.enable=true --config local.retention.ms=5000
    for topic in mails words loud; do muster topic create $topic; done
    muster group configure workers --config share.auto.offset.reset=earliest --config share.delivery.count.limit=10
    muster job create shout --each words --output loud --batch 100 --memory-mib 96 --retries 10 -- tr '[:lower:]' '[:upper:]'
    muster link create old --from "$SOURCE"
    skopeo copy -q "oci:$IMAGES/layout:postgres" oci-archive:postgres.tar
    muster image import postgres postgres.tar
    muster volume create data --size 1G --replicas 3
    muster vm create db --image postgres --memory-mib 384 --volume data:/var/lib/postgresql/data --env POSTGRES_PASSWORD=x --wait
    until psql -c 'create table if not exists marks (number int primary key)'; do sleep 1; done
    schedule_backups
}

insert_rows() {
    number=0
    until [ -e enough ]; do
        number=$((number + 1))
        ! psql -c "insert into marks values ($number)" || echo $number >>confirmed-rows
        # The pause leaves the cores to the nodes.
        sleep 1
    done
}

# write TOPIC COUNT: writes so many numbered records at a time. A word starts a VM, so those are rare.
write() {
    next=0 pause=1
    [ "$1" != words ] || pause=15
    until [ -e enough ]; do
        brokers=$(cat brokers)
        [ "$1" != remote ] || brokers=$SOURCE
        seq -f "$1-%.0f" $next $((next + $2 - 1)) >"sent-$1"
        next=$((next + $2))
        ! kcat -b "$brokers" -P -t "$1" -X enable.idempotence=true -X message.timeout.ms=20000 <"sent-$1" || cat "sent-$1" >>"confirmed-$1"
        sleep $pause
    done
}

count_confirmed() { for name in $LEDGERS; do echo "$name $(wc -l <"confirmed-$name")"; done; }
has_advanced() { [ "$(wc -l <"confirmed-$1")" -gt "$(sed -n "s/^$1 //p" before)" ]; }
all_have_advanced() { for name in rows orders mails; do has_advanced $name || { echo "$name stands still" && return; }; done && echo yes; }

# has_all NAME: fails unless its input has all that is in that ledger.
has_all() {
    sort -u >"found-$1"
    sort "confirmed-$1" | comm -23 - "found-$1" >"lost-$1"
    [ ! -s "lost-$1" ] || { echo "$1 lacks $(wc -l <"lost-$1"), such as $(head -1 "lost-$1")" && return 1; }
}

compare() {
    psql -c 'select * from marks' | has_all rows
    muster exec db -- $BIN/pg_amcheck -U postgres --install-missing --heapallindexed postgres
    for topic in orders mails words remote; do
        consume $topic >"read-$topic"
        has_all $topic <"read-$topic"
        [ -z "$(sort "read-$topic" | uniq -d)" ] || { echo "$topic has a record twice" && return 1; }
    done
    consume loud | tr '[:upper:]' '[:lower:]' | cmp - read-words
}

compare_queue() { cut -d' ' -f1 worked | has_all mails && echo all there; }
queue_starts() { muster group describe workers -o json | jq -ce '[.partitions[].offset]'; }
