# shellcheck shell=bash disable=SC2016,SC2034,SC2154
# What an operator does with the packages. Each step continues where the one before it ended.

STEPS=(
    installs_on_loopback resolves_names_without_the_hosts_libraries joins_and_keeps_the_old_data runs_a_vm
    upgrades_one_by_one_under_writes answers_queries survives_a_reboot follows_the_manual
    waits_for_a_node_that_is_down stops_at_a_release_that_does_not_start serves_psql_on_another_host is_examined
    rejoins_without_its_data removes_and_purges installs_the_tarball runs_the_image ran_every_command
)

pid() { on "$1" systemctl show -P MainPID muster; }
hypervisor() { on 1 'cat /var/lib/muster/vms/*/*.pid'; }
is_upgraded() { on "$1" '[ /proc/$(systemctl show -P MainPID muster)/exe -ef $(command -v muster) ] && ! systemctl is-active muster-upgrade'; }
is_tolerant() { says 1 'muster status' 'survives the loss of 1 node'; }
is_waiting() { says "$1" 'journalctl -u muster-upgrade -n 1' "$2"; }
vm_answers() { says 1 'busybox wget -q -O - 127.0.0.1:8080/etc/hostname' web; }
records() { kcat -C -b 10.0.0.1 -t orders -e -q | sort -n; }
rows() { on "$1" 'muster sql "select _value::bigint from orders order by 1" -o csv' | tr -d '\r' | tail -n +2; }

all_are_upgraded() {
    for host in 1 2 3; do eventually is_upgraded $host; done
    eventually is_tolerant
}

installs_on_loopback() {
    everywhere manual 'apt install ./muster_'
    same "listeners beyond loopback" "$(on 1 'ss -Hltun | awk "\$5 !~ /^127/"')" ""
    says 1 "grep -E '^(CapBnd|NoNewPrivs|Seccomp):' /proc/$(pid 1)/status | xargs" '0000000000800400 NoNewPrivs: 1 Seccomp: 2'
    same "complaints about the units" "$(on 1 systemd-analyze verify --man=no muster.service muster-upgrade.service)" ""
    on 1 systemd-analyze security --threshold=35 muster | tail -n 1 >&2
    says 1 'zcat /usr/share/man/man1/muster-vm-create.1.gz' EXAMPLES
    says 1 '. /usr/share/bash-completion/completions/muster; complete -p muster' _muster
    on 1 'ls /usr/share/muster/monitoring/{rules.yml,dashboard.json} /etc/needrestart/conf.d/muster.conf'
}

resolves_names_without_the_hosts_libraries() {
    on 1 'sed -i "s/^hosts:.*/hosts: myhostname files dns/" /etc/nsswitch.conf'
    on 1 'muster --api localhost:7400 status; env -u HOME muster status'
    # Only that module knows this name.
    on 1 getent hosts other.localhost
    refuses 1 'muster --api other.localhost:7400 status' 'cannot reach the node'
}

joins_and_keeps_the_old_data() {
    local before revoked
    before=$(pid 2)
    refuses 2 "muster join $(on 1 muster token create | sed -n 1p)" 'listens on loopback only'
    refuses 1 'muster service configure --peer-listen 10.0.0.9:7401' 'not an address of this host'
    refuses 1 'muster service configure --kafka-listen 127.0.0.1:7400' 'the old settings are back'
    token=$(manual 1 'token create --uses 2' | tee -a log | grep '^muster1_')
    revoked=$(on 1 'muster token create -o json >token; muster token revoke $(jq .id token) >/dev/null; jq -r .token token')
    refuses 2 "muster join $revoked" 'refused the join'
    refuses 2 "muster join ${token::-3}" 'incomplete or mistyped'
    refuses 2 "muster join $token --kafka-listen 10.0.0.9:9092" 'not an address of this host'
    refuses 2 "sudo -u nobody muster join $token" 'with sudo'
    same "the node after joins that failed" "$(pid 2)" "$before"
    says 2 "muster doctor --all $token || true" 'the token is valid'
    manual 2 'sudo muster join muster1_...;'
    says 2 "muster join $token" 'already a member'
    refuses 2 "muster join --set-aside $(on 3 muster token create | sed -n 1p)" 'one of 2 in another cluster'
    on 2 '! grep -r muster1_ /etc/muster'
    same "files of others" "$(on 2 find /var/lib/muster ! -user muster)" ""

    on 3 'muster kv put note mine; muster topic create drafts'
    refuses 3 "muster join $token" 'this node has topics, keys,'
    on 3 systemctl stop muster
    refuses 3 "muster join $token" 'unknown what /var/lib/muster holds'
    manual 3 --set-aside
    eventually is_tolerant
    says 1 'muster node list' 10.0.0.3:9092
    on 3 systemd-run --unit former --uid muster muster up --data-dir /var/lib/muster/former-1 --api-listen localhost:7500
    eventually says 3 'muster --api localhost:7500 kv get note' mine
    on 3 systemctl stop former
}

# The node downloads and unpacks the kernel inside its sandbox.
runs_a_vm() {
    on 1 'mkdir -p app/bin; cp /bin/busybox app/bin/sh; tar -C app -cf app.tar .; muster image import app app.tar'
    on 1 muster volume create data --size 64M --node node1
    on 1 "muster vm create web --image app -m 128 -p 8080:80 -v data:/data --egress none --stop-grace 60s -- sh -c 'httpd -f'"
    on 1 muster vm wait web --timeout-s 170
    eventually vm_answers
    says 1 'muster vm inspect web -o json | jq .host.limits.sandbox.in_force' true
    local before
    before=$(hypervisor)
    on 1 systemctl stop muster
    vm_answers
    on 1 systemctl start muster
    eventually on 1 muster vm exec web -- sh -c true
    same "the hypervisor" "$(hypervisor)" "$before"
}

upgrades_one_by_one_under_writes() {
    local before began producer number=0
    on 1 muster topic create orders --partitions 6 --replication-factor 3
    publish 1
    before=$(hypervisor) began=$(date +%s)
    while [ ! -e enough ]; do
        seq $((number + 1)) $((number += 100))
        sleep 0.1
    done | tee written | kcat -P -b 10.0.0.1,10.0.0.2 -t orders -X enable.idempotence=true -E 2>>log &
    producer=$!
    everywhere manual 'apt upgrade'
    all_are_upgraded
    touch enough
    wait $producer
    records | cmp - written
    everywhere on "journalctl -u muster --since @$began -o short-unix | grep -E 'Stopping muster|is ready after'" | sort -n >restarts
    same "the order of events" "$(grep -oE 'Stopping|ready' restarts | xargs)" "Stopping ready Stopping ready Stopping ready"
    awk -v records="$(wc -l <written)" 'NR == 1 { first = $1 } END { printf "3 restarts in %.1f s, %d records\n", $1 - first, records }' restarts >&2
    same "the hypervisor" "$(hypervisor)" "$before"
    vm_answers
    says 1 'muster kv list' 'no keys'
}

# The engine runs from memory, and writes its files, inside the service's sandbox.
answers_queries() {
    on 1 muster topic configure orders --config query.columns=true --config query.index=true
    eventually says 1 'muster topic files orders -o json | jq -c "[.files[].behind]"' '[0,0]'
    says 1 'muster sql "explain select * from orders"' from_log=0
    for host in 1 2 3; do rows $host | cmp - written; done
    same "the hits" "$(on 2 'muster topic search orders 77 -o json | jq -r .records[].value')" 77
}

survives_a_reboot() {
    manual 2 'node take-turn'
    for host in 2 3 1; do power_off $host; done
    for host in 1 2 3; do boot $host; done
    eventually is_tolerant
    records | cmp - written
    rows 2 | cmp - written
    eventually vm_answers
}

follows_the_manual() {
    manual 2 --check
    manual 2 ReadWritePaths
    on 2 "nsenter -t $(pid 2) -m sh -c 'touch /srv/backups/a /var/backups/muster/a && ! touch /srv/a'"
    manual 2 'muster completion'
    manual 2 --kafka-advertise
    manual 2 --proxy
    says 2 'muster node outgoing' proxy.example.org:3128
    manual 3 'kcat -b'
    everywhere manual 'nft add'
    eventually says 1 'muster node peers' tcp
    manual 1 'cluster version'
    manual 1 'cluster hold'
    eventually is_tolerant
    eventually manual 1 'node can-restart'
}

# From here on, logins are required.
waits_for_a_node_that_is_down() {
    on 1 muster access enable
    eventually refuses 2 'sudo -u nobody muster status' 'login'
    on 3 systemctl stop muster
    local before
    before="$(pid 1) $(pid 2) 0"
    publish 2
    everywhere manual 'apt upgrade'
    for host in 1 2; do eventually is_waiting $host 'node3 does not answer'; done
    on 1 muster kv put still writable
    # This node's binary has been replaced on disk.
    rows 1 | cmp - written
    same "the nodes" "$(pid 1) $(pid 2) $(pid 3)" "$before"
    on 3 systemctl start muster
    all_are_upgraded
}

stops_at_a_release_that_does_not_start() {
    local host broken
    publish 3 's/--config/--no-such-flag/'
    everywhere manual 'apt upgrade'
    one_has_failed() { for broken in 1 2 3; do on $broken systemctl is-failed muster-upgrade && return; done; }
    eventually one_has_failed
    for host in 1 2 3; do
        [ $host != "$broken" ] || continue
        eventually is_waiting $host "node$broken has the turn"
        on $host muster kv put still writable
    done
    publish 4
    everywhere manual 'apt upgrade'
    all_are_upgraded
    manual 1 'node end-turn'
}

serves_psql_on_another_host() {
    local -x PGHOST=10.0.0.2 PGDATABASE=muster PGUSER=token PGSSLROOTCERT=ca.pem PGPASSWORD
    same "listeners for PostgreSQL" "$(on 2 ss -Hltn sport 5432)" ""
    on 2 muster service configure --postgres-listen 10.0.0.2:5432
    eventually is_tolerant
    on 2 muster tls export >ca.pem
    PGPASSWORD=$(on 2 'muster api-token create report --role viewer:orders -o json | jq -r .token')
    psql -XAt sslmode=verify-full -c 'select _value::bigint from orders order by 1' | cmp - written
    [[ $(psql -X sslmode=disable -c 'select 1' 2>&1) = *'require TLS'* ]]
}

# Under the service's sandbox, every check must still be able to look.
is_examined() {
    eventually says 1 'muster doctor --all' 'it is reached from 2 nodes'
    on 1 'muster secret put db correct-horse; muster debug bundle bundle.tar.gz; tar -xzf bundle.tar.gz'
    same "parts missing from the bundle" "$(on 1 jq -c .missing muster-bundle/bundle.json)" "[]"
    says 1 'grep -rh "is ready after" muster-bundle/local' 'is ready after'
    on 1 'test -s muster-bundle/nodes/node3/metrics.txt; ! grep -r correct-horse muster-bundle'
    on 1 'rm -r muster-bundle bundle.tar.gz'
}

rejoins_without_its_data() {
    manual 3 'mindepth 1 -delete'
    eventually manual 1 'node remove node3'
    on 3 "muster join $(on 1 muster token create | sed -n 1p)"
    eventually is_tolerant
}

removes_and_purges() {
    local vm
    vm=$(hypervisor)
    manual 1 'apt remove'
    on 1 "[ ! -e /usr/bin/muster -a ! -e /proc/$vm -a -e /var/lib/muster/cluster -a -e /etc/muster/node.toml ]"
    manual 1 'apt install ./muster_'
    eventually is_tolerant
    eventually on 1 'kill -0 $(cat /var/lib/muster/vms/*/*.pid)'
    # Its VM is still running.
    on 1 systemctl stop muster
    everywhere manual 'apt purge'
    same "files left" "$(on 1 'find /etc /usr /var/lib /var/cache /var/backups -name "*muster*" ! -name "*.deb"')" ""
    same "processes left" "$(on 1 'find /proc -maxdepth 1 -user muster')" ""
    on 2 test -e /var/backups/muster/a
}

installs_the_tarball() {
    on 1 'userdel muster; ip link set eth0 down'
    manual 1 'sudo muster-*/install.sh'
    on 1 'cp -a ~ann/muster-*/ .'
    on 1 'muster kv put note mine; muster-*/install.sh'
    eventually is_upgraded 1
    refuses 1 'apt-get install ./muster_*.deb' 'installed from the tarball'
    on 1 'muster-*/install.sh --remove; [ ! -e /usr/local/bin/muster ]; muster-*/install.sh'
    says 1 'muster kv get note' mine
    on 1 'cmp /usr/local/bin/muster <(dpkg-deb --fsys-tarfile muster_*.deb | tar -xO ./usr/bin/muster)'
    on 1 'muster-*/install.sh --purge; truncate -s 1M muster-*/files/bin/muster'
    refuses 1 'muster-*/install.sh' damaged
    same "files left" "$(on 1 'find /etc /usr /var/lib -name "*muster*"')" ""
}

# With the user, environment and command that the image names.
runs_the_image() {
    skopeo inspect "docker-archive:$(echo "$packages"/*-oci.tar)"
    skopeo copy "oci-archive:$(echo "$packages"/*-oci.tar)" oci:image:muster
    umoci unpack --image image:muster node1/opt/bundle
    on 1 'cd bundle; mkdir rootfs/{proc,dev}; mount -t proc proc rootfs/proc; mount --rbind /dev rootfs/dev
        value() { jq -r ".process.$1" config.json; }
        systemd-run --unit image env -i $(value env[]) unshare --root $PWD/rootfs --wd $(value cwd) \
            --setuid $(value user.uid) --setgid $(value user.gid) $(value args[])'
    eventually on 1 chroot bundle/rootfs muster topic create ci
    says 1 'echo hello | kcat -P -b localhost -t ci; kcat -C -b localhost -t ci -e' hello
    says 1 'chroot bundle/rootfs muster sql "select upper(_value) from ci"' HELLO
}

# For `make test WHAT=hosts`, in place of all other steps.
runs_the_checks_of_a_host() {
    cp "$here/host" node1/opt/
    PATIENCE=1800 on 1 "./host tcg ${HOST_STEPS:-}" >&2
}

ran_every_command() {
    same "commands of the manual that no step runs" "$(blocks | grep -vxFf followed)" ""
}
