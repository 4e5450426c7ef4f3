# shellcheck shell=bash disable=SC2016,SC2034,SC2154
# The path of docs/operate/install.md word for word, and what then happens to real hosts. node4 is the laptop.

PATH_STEPS=(
    installs_behind_a_firewall forms_a_cluster logs_in_from_a_laptop serves_an_app_with_https backs_up_off_the_hosts
    joins_from_an_image refuses_a_clone_of_a_member leaves_a_removed_host_stopped follows_a_new_address finds_nodes_that_all_moved
    keeps_a_wiped_host_from_forming_a_cluster takes_over_a_members_disk joins_a_recovered_cluster opens_nothing_in_a_closed_cluster
    opens_nothing_when_a_join_fails forms_no_cluster_from_a_restored_file upgrades_from_the_last_release
)

laptop_says() { says 4 "runuser -l ann -c $(printf %q "$1")" "$2"; }
ready_nodes() { as_user 4 'muster node list -o json' | jq -r '.nodes[] | select(.state == "ready") | .name' | sort | xargs; }
are_ready() { [ "$(ready_nodes)" = "$*" ]; }
is_sound() { laptop_says 'muster status' 'survives the loss of 1 node'; }
new_token() { as_user 4 muster token create | sed -n 1p; }
key() { sha256sum <"node$1/var/lib/muster/identity.key"; }
has_all_orders() { as_user 4 "muster topic consume orders --format {value}" | sort -n | cmp - <(seq 100); }

# advice HOST PATTERN: the first command in the doctor's findings there that matches.
advice() {
    local said
    said=$(as_user "$1" 'sudo muster doctor || true')
    echo "$said" >>log
    grep -oE '`[^`]+`' <<<"$said" | tr -d '`' | grep -m 1 -E -- "$2"
}

# Let's Encrypt and S3 are played by Pebble and SeaweedFS, with self-signed certificates.
start_servers() {
    for name in s3 acme; do
        openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=$name -addext subjectAltName=DNS:$name.example.org \
            -keyout $name.key -out $name.pem 2>>log
    done
    printf '10.0.0.254 s3.example.org acme.example.org\n10.0.0.2 hello.example.org\n' >names
    mount --bind names /etc/hosts
    echo '{"pebble": {"listenAddress": "10.0.0.254:14000", "managementListenAddress": "10.0.0.254:15000", "httpPort": 80,
        "certificate": "acme.pem", "privateKey": "acme.key"}}' >pebble.json
    env -i PEBBLE_VA_NOSLEEP=1 "$(command -v pebble)" -config pebble.json >pebble.log 2>&1 &
    echo '{"identities": [{"name": "a", "credentials": [{"accessKey": "KEY_ID", "secretKey": "madeupsecret"}], "actions": ["Admin"]}]}' >s3.json
    mkdir weed
    env -i "${WEED:?names the program of SeaweedFS}" server -dir=weed -ip=10.0.0.254 -ip.bind=10.0.0.254 -master.telemetry=false \
        -master.volumeSizeLimitMB=64 -volume.minFreeSpace=0 -filer.localSocket=filer.sock -s3 -s3.localSocket=s3.sock \
        -s3.config=s3.json -s3.port.https=443 -s3.cert.file=s3.pem -s3.key.file=s3.key >weed.log 2>&1 &
    storage=$!
}

fetch() { curl -fsS --noproxy '*' "$@"; }

trust_storage() {
    cp s3.pem "node$1/home/ann/server.pem"
    manual "$1" update-ca-certificates
}

installs_behind_a_firewall() {
    start_servers
    create_host 4
    for host in 1 2 3 4; do cat names >>node$host/etc/hosts; done
    everywhere on 'install -D /dev/null /etc/muster/node.toml; ufw --force enable
        printf "data_dir = \"/var/lib/muster\"\nacme_directory = \"https://acme.example.org:14000/dir\"\n" >/etc/muster/node.toml'
    everywhere manual 'apt install ./muster_'
    power_off 3
    cp -a changes3 image
    boot 3
    everywhere manual 'ufw allow'
}

forms_a_cluster() {
    local said
    said=$(manual 1 'muster init;' | tee -a log)
    password=$(grep -A 2 'Save the password' <<<"$said" | tail -n 1 | xargs)
    token=$(grep -o 'muster1_.*' <<<"$said") fingerprint=$(grep -o 'sha256:.*' <<<"$said")
    [[ $said = *"muster login 10.0.0.1:7400 --user admin --fingerprint"* ]]
    for host in 2 3; do manual $host 'sudo muster join muster1_...;'; done
    ! echo anonymous | kcat -P -b 10.0.0.3 -t orders -X message.timeout.ms=3000 2>>log || fail "Kafka needs no login"
    says 3 'journalctl -u muster -p warning' 'a login is required'
    as_user 1 'sudo muster user create shop --role operator; sudo muster user client-config shop --for librdkafka; cat shop-key.pem >/dev/null'
}

logs_in_from_a_laptop() {
    manual 4 'muster login'
    eventually is_sound
    for host in 1 2 3; do laptop_says "curl -fsS --cacert muster-ca.pem https://10.0.0.$host:7400" '<title>'; done
    laptop_says "curl -fsS --cacert muster-ca.pem -u admin:$password https://10.0.0.2:7400/v1/whoami" admin
    laptop_says 'muster user invite bob' 'muster login 10.0.0.1:7400'
    as_user 4 'muster topic create orders; seq 100 | muster topic produce orders - --lines'
}

serves_an_app_with_https() {
    fetch --cacert acme.pem https://acme.example.org:15000/roots/0 >root.pem
    for host in 1 2 3 4; do
        cat acme.pem root.pem >node$host/usr/local/share/ca-certificates/acme.crt
        on $host update-ca-certificates
    done
    same "the page" "$(PATIENCE=600 manual 4 'app deploy' | tee -a log | tail -n 1)" hello
}

backs_up_off_the_hosts() {
    eventually fetch --cacert s3.pem --aws-sigv4 aws:amz:us-east-1:s3 -u KEY_ID:madeupsecret -H x-amz-content-sha256:UNSIGNED-PAYLOAD \
        -X PUT https://s3.example.org/backups
    laptop_says '! muster backup create --store /var/tmp/saved' 'is deleted when it stops'
    laptop_says '! muster backup create --store $PWD/backups' /var/backups/muster
    as_user 4 'echo madeupsecret >s3-secret'
    [[ $(manual 4 'backup schedule' || true) = *'s3.example.org:443: its certificate is from an unknown authority'* ]]
    same "the doctor's advice" "$(advice 1 certificates)" "sudo update-ca-certificates"
    everywhere trust_storage
    manual 4 'backup schedule'
    eventually laptop_says 'muster backup verify' 'is intact'
    laptop_says 'muster status' 'healthy: 3 nodes'
    local used
    used=$(on 1 "du -smc /var/lib/muster /var/cache/muster --exclude vms | awk 'END { print \$1 }'")
    [ "$used" -le 420 ] || fail "a member takes $used MiB beside its binary, which is more than the manual says"
    as_user 4 'muster backup schedule --off; muster app delete hello --wait'
    kill "$storage"
}

joins_from_an_image() {
    local seed=var/lib/cloud/seed/nocloud
    token=$(new_token)
    assemble 5 image
    mkdir -p node5/$seed
    printf 'instance-id: five\nlocal-hostname: node5\n' >node5/$seed/meta-data
    sed -n '/^#cloud-config/,/^```/p' "$pages/hosts.md" | sed "\$d; s/muster1_.../$token/" >node5/$seed/user-data
    printf 'datasource_list: [NoCloud]\nnetwork: {config: disabled}\n' >node5/etc/cloud/cloud.cfg.d/99-test.cfg
    # The image was made before its firewall was opened.
    cp node1/etc/ufw/user*.rules node5/etc/ufw
    boot 5
    eventually are_ready node1 node2 node3 node5
    same "different keys" "$({ for host in 1 2 3 5; do key $host; done; sha256sum <image/var/lib/muster/identity.key; } | sort -u | wc -l)" 5
}

refuses_a_clone_of_a_member() {
    local join
    power_off 5
    assemble 6 changes5
    touch node6/etc/cloud/cloud-init.disabled
    for host in 6 5; do boot $host; done
    eventually on 6 systemctl is-failed muster
    says 6 'journalctl -u muster -p err' 'this machine is a copy of the one on which node5 has run'
    token=$(new_token)
    refuses 6 "muster join $token" --set-aside
    join=$(advice 6 'muster join')
    as_user 6 "${join/TOKEN/$token}"
    eventually are_ready node1 node2 node3 node5 node6
    [ "$(key 5)" != "$(key 6)" ]

    # The host gets a new id, and stays the only one with its data.
    power_off 6
    : >node6/etc/machine-id
    boot 6
    as_user 6 "$(advice 6 adopt)"
    eventually are_ready node1 node2 node3 node5 node6
    as_user 4 muster node leave node6 --wait
    destroy_host 6

    # This clone has only the system's disk.
    power_off 5
    assemble 6 changes5
    touch node6/etc/cloud/cloud-init.disabled
    find node6/var/lib/muster -mindepth 1 -delete
    for host in 6 5; do boot $host; done
    refuses 6 "muster doctor | grep 'node remove'" ''
    join=$(advice 6 'muster join')
    [[ $(as_user 6 "${join/TOKEN/$(new_token)}") != *'node replace'* ]]
    as_user 4 muster node leave node6 --wait
    destroy_host 6
}

leaves_a_removed_host_stopped() {
    local join
    power_off 5
    eventually as_user 4 muster node remove node5 --wait
    boot 5
    eventually on 5 systemctl is-failed muster
    same "restarts" "$(on 5 systemctl show -P NRestarts muster)" 0
    refuses 5 'muster status' 'sudo muster doctor'
    join=$(advice 5 'muster join')
    as_user 5 "${join/TOKEN/$(new_token)}"
    eventually are_ready node1 node2 node3 node5
    as_user 4 muster node leave node5 --wait
    destroy_host 5
}

follows_a_new_address() {
    local before
    before=$(pid 3)
    ip -n node3 address flush dev eth0
    eventually says 3 'journalctl -u muster -p warning' 'is gone from this host'
    readdress 3 3
    eventually are_ready node1 node2 node3
    same "the node after its address was away" "$(pid 3)" "$before"
    readdress 3 57
    eventually laptop_says 'muster node list' 10.0.0.57:9092
    eventually is_sound
    on 3 "muster service configure --postgres-listen 10.0.0.57:5432 --acme-ca ''"
    readdress 3 58
    eventually says 3 'ss -Hltn' 10.0.0.58:5432
    eventually is_sound

    # An address that the operator has named is not followed.
    on 3 muster service configure --peer-listen 10.0.0.58:7401
    power_off 3
    readdress 3 13
    boot 3
    same "the doctor's advice" "$(advice 3 configure)" "$(blocks | grep -o 'sudo [^;]*10.0.0.13:7401')"
    manual 3 10.0.0.13:7401
    eventually laptop_says 'muster node list' 10.0.0.13:9092
    on 3 muster service configure --follow-interface eth0
    eventually is_sound
}

finds_nodes_that_all_moved() {
    for host in 1 2 3; do power_off $host; done
    for host in 1 2 3; do readdress $host 2$host && boot $host; done
    eventually advice 2 'configure --now --peer ADDRESS:7401'
    for host in 2 3; do manual $host '--now --peer'; done
    eventually says 1 'muster status' 'survives the loss of 1 node'
    laptop_says "muster login 10.0.0.22:7400 --user admin --fingerprint $fingerprint <<<$password" 'logged in'
    has_all_orders
}

# wipe_first_host: it comes back with an empty data disk, and the operator does what the doctor says.
wipe_first_host() {
    local remove join
    power_off 1
    find node1/var/lib/muster -mindepth 1 -delete
    boot 1
    eventually says 1 'journalctl -u muster -p warning' 'no longer has that node'
    same "its listeners" "$(on 1 'ss -Hltun | grep -E ":(9092|740.) " || true')" ""
    refuses 1 'muster init' 'this host was node1'
    remove=$(advice 1 'node remove') join=$(advice 1 'muster join')
    eventually as_user 2 "$remove"
    as_user 1 "${join/TOKEN/$(as_user 2 sudo muster token create | sed -n 1p)}"
    eventually says 2 'muster status' 'survives the loss of 1 node'
}

keeps_a_wiped_host_from_forming_a_cluster() {
    wipe_first_host
    has_all_orders
}

# The system is installed anew, and the data disk is mounted while the package's own node runs.
takes_over_a_members_disk() {
    power_off 3
    cp -a node3/var/lib/muster disk
    destroy_host 3
    create_host 3
    manual 3 'apt install ./muster_'
    mv disk node3/srv
    on 3 'mount --bind /srv/disk /var/lib/muster'
    eventually advice 3 'configure --now --peer-listen'
    as_user 3 "$(advice 3 'configure --now --peer-listen')"
    eventually says 2 'muster node list' 10.0.0.3:9092
    eventually is_sound
    has_all_orders
}

# The hosts that were thought to be lost come back, and still form the old cluster.
joins_a_recovered_cluster() {
    everywhere on 'systemctl stop muster'
    on 2 muster recover --data-dir /var/lib/muster --yes
    everywhere on 'systemctl start muster'
    eventually on 2 muster service status
    for host in 1 3; do
        token=$(on 2 muster token create | sed -n 1p)
        refuses $host "muster join $token" 'was recovered without this node'
        on $host "muster join --set-aside $token"
    done
    eventually is_sound
    has_all_orders
}

opens_nothing_in_a_closed_cluster() {
    starts_afresh
    everywhere manual 'apt install ./muster_'
    on 1 muster service configure --peer-listen 10.0.0.1:7401
    on 2 'muster cluster configure --config log.retention.ms=-1; muster init; cp /etc/muster/node.toml .'
    says 2 'muster export' log.retention.ms
    on 2 "muster join --set-aside $(on 1 muster token create | sed -n 1p)"
    says 2 'ss -Hltn sport 9092' 127.0.0.1:9092
}

opens_nothing_when_a_join_fails() {
    on 1 muster service configure --kafka-listen 10.0.0.1:9092
    on 3 'muster topic create private; mkdir /var/lib/muster/stuck'
    token=$(on 1 muster token create | sed -n 1p)
    refuses 3 "muster join --set-aside $token" 'this host keeps its node'
    eventually says 3 'muster topic list' private
    says 3 'ss -Hltn sport 9092' 127.0.0.1:9092
    on 3 "rmdir /var/lib/muster/stuck; muster join --set-aside $token"
    same "the members" "$(on 1 'muster node list -o json | jq -r .nodes[].name | xargs')" "node1 node2 node3"
}

forms_no_cluster_from_a_restored_file() {
    on 2 'apt-get purge muster; install -D -m 644 node.toml /etc/muster/node.toml; apt-get install ./muster_*.deb'
    says 2 'journalctl -u muster -p err' 'belongs to no cluster yet'
    on 2 'test ! -e /var/lib/muster/cluster'
    on 2 "muster join $(on 1 muster token create | sed -n 1p)"
}

# The package of 0.4.0 is put together from its binary, and its files in the history.
upgrades_from_the_last_release() {
    local binary=$here/../../../shared/released/17623e2/muster.zst
    if [ ! -e "$binary" ]; then
        echo "SKIPPED: the upgrade from 0.4.0 needs ../shared/released" >&2
        return
    fi
    starts_afresh
    mkdir -p old/{DEBIAN,usr/bin,usr/lib/systemd/system,usr/share/muster}
    git -C "$here/../.." archive 17623e2 packaging | tar -x
    dpkg-deb --field "$packages"/*.deb | sed 's/^Version:.*/Version: 0.4.0-1/' >old/DEBIAN/control
    install packaging/debian/{pre,post}{inst,rm} old/DEBIAN
    cp packaging/systemd/* old/usr/lib/systemd/system
    cp packaging/node.toml old/usr/share/muster
    zstd -dc "$binary" | install /dev/stdin old/usr/bin/muster
    dpkg-deb -Znone --build old archive/muster.deb
    (cd archive && dpkg-scanpackages --hash sha256 . >Packages 2>/dev/null)
    everywhere on 'apt-get update; apt-get install muster'
    token=$(manual 1 'token create --uses 2' | grep '^muster1_')
    for host in 2 3; do manual $host 'sudo muster join muster1_...;'; done
    eventually is_tolerant
    seq 100 | kcat -P -b 10.0.0.1 -t orders

    on 1 muster cluster hold
    cp archive/muster.deb node2/opt/old.deb
    publish 1
    everywhere manual 'apt upgrade'
    all_are_upgraded
    refuses 1 'muster init' 'would cut off its clients'
    on 2 'apt-get install --allow-downgrades ./old.deb'
    eventually says 1 'muster node inspect node2' 0.3.0
    eventually is_upgraded 2
    manual 2 'apt upgrade'
    all_are_upgraded
    on 1 muster cluster release
    eventually says 1 'muster status -o json | jq -c "[.nodes[].cluster_version] | unique"' '[6]'
    wipe_first_host
    records | cmp - <(seq 100)
}
