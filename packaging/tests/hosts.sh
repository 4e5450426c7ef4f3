# shellcheck shell=bash disable=SC2154
# The hosts node1, node2 and so on at 10.0.0.1, 10.0.0.2 and so on, and how the steps talk to them.

PATIENCE=180

fail() {
    trap - ERR
    {
        tail -n 20 log
        for host in $(running_hosts); do
            on "$host" journalctl --no-pager -n 15 -u muster -u muster-upgrade || tail "console$host"
        done
        echo "FAILED: $*"
    } >&2
    exit 1
}

same() { [ "$2" = "$3" ] || fail "$1: '$2' instead of '$3'"; }

eventually() {
    local deadline=$((SECONDS + PATIENCE))
    until "$@" >seen 2>&1; do
        [ $SECONDS -lt $deadline ] || fail "still not: $*; seen instead: $(cat seen)"
        sleep 1
    done
}

# on HOST SCRIPT...: runs it there as root, in the directory with the packages.
on() {
    local init
    init=$(pgrep -P "$(cat "nspawn$1")" -x systemd) || return
    timeout $PATIENCE nsenter --target "$init" --all env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin HOME=/root \
        DEBIAN_FRONTEND=noninteractive bash -ec "cd /opt; ${*:2}" </dev/null 2>&1
}

# as_user HOST SCRIPT...: the same as a user who may use sudo, in her home directory.
as_user() { on "$1" "runuser -l ann -c $(printf %q "set -e; ${*:2}")"; }

running_hosts() { find . -maxdepth 1 -name 'nspawn*' -printf '%f\n' | sed s/nspawn// | sort; }

# says HOST SCRIPT TEXT
says() {
    local said status=0
    said=$(on "$1" "$2") || status=$?
    echo "$said"
    [[ $status = 0 && $said = *"$3"* ]]
}

refuses() { says "$1" "! $2" "$3"; }

# everywhere FUNCTION ARGUMENTS...: on all hosts at the same moment.
everywhere() {
    local host job jobs=()
    for host in 1 2 3; do
        "$1" $host "${@:2}" &
        jobs+=($!)
    done
    for job in "${jobs[@]}"; do wait "$job"; done
}

# The commands of the manual, one block a line.
blocks() {
    awk '/^<!-- test: skip ./ { skip = 1 }
        /^```$/ { if (inside) print ":"; inside = skip = 0 }
        inside { sub(/ +# .*/, ""); end = sub(/\\$/, "") ? "" : "; "; printf "%s%s", $0, end }
        /^```sh$/ { inside = !skip }' "$pages"/{install,hosts,networking,other-servers,upgrading}.md \
        <(sed -n '/^<!-- test: skip make test WHAT=packages/,/^```$/p' "$pages/backup-and-recovery.md" | grep -v '^<!--')
}

# manual HOST TEXT: runs the block that contains TEXT, as the user. Whoever asks for a password gets it.
manual() {
    local block
    block=$(blocks | grep -F -- "$2" | tee -a followed)
    block=${block//muster1_.../${token:-}}
    as_user "$1" "{ ${block//sha256:.../${fingerprint:-}}; } <<<'${password:-}'"
}

boot() {
    mkdir -p "/sys/fs/cgroup/node$1"
    (
        echo 0 >"/sys/fs/cgroup/node$1/cgroup.procs"
        SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 exec systemd-nspawn --boot --directory "node$1" --register=no --keep-unit \
            --network-namespace-path "/run/netns/node$1" --resolv-conf=off --link-journal=no --console=read-only \
            --bind-ro "$packages:/srv/packages" --bind-ro "$PWD/archive:/srv/archive"
    ) >"console$1" 2>&1 </dev/null &
    echo $! >"nspawn$1"
    eventually on "$1" systemctl is-active multi-user.target
}

power_off() {
    kill "$(cat "nspawn$1")"
    eventually test ! -d "/proc/$(cat "nspawn$1")"
    find "/sys/fs/cgroup/node$1" -depth -type d -delete
    rm "nspawn$1"
}

create_network() {
    mount -t tmpfs tmpfs /run
    mount -t sysfs sysfs /sys
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    mount -t tmpfs tmpfs "$WORK"
    cd "$WORK" || exit
    touch log
    cp -R "$system/srv/archive" archive
    ip link set lo up
    ip link add lan up type bridge
    ip address add 10.0.0.254/24 dev lan
}

# readdress HOST NUMBER
readdress() {
    printf 'address flush dev eth0\naddress add 10.0.0.%s/24 dev eth0\nroute add default via 10.0.0.254\n' "$2" | ip -n "node$1" -batch -
}

# assemble HOST [DISK]: a machine that is not booted yet. DISK has its differences from the clean system.
assemble() {
    ip netns add "node$1"
    ip link add "port$1" up master lan type veth peer name eth0 netns "node$1"
    printf 'link set eth0 up\nlink set lo up\n' | ip -n "node$1" -batch -
    readdress "$1" "$1"
    mkdir {node,scratch}"$1"
    if [ $# = 2 ]; then cp -a "$2" "changes$1"; else mkdir "changes$1"; fi
    mount -t overlay overlay -o "lowerdir=$system,upperdir=changes$1,workdir=scratch$1" "node$1"
    echo "node$1" >"node$1/etc/hostname"
    # As the tools for images and clones leave it.
    : >"node$1/etc/machine-id"
    rm -f "node$1/var/lib/dbus/machine-id"
}

create_host() {
    assemble "$1"
    echo "127.0.0.1 localhost node$1" >"node$1/etc/hosts"
    : >"node$1/etc/resolv.conf"
    echo 'deb [trusted=yes] copy:/srv/archive ./' >"node$1/etc/apt/sources.list"
    echo 'APT::Get::Assume-Yes "true";' >"node$1/etc/apt/apt.conf.d/yes"
    echo 'ann ALL=NOPASSWD: ALL' >"node$1/etc/sudoers.d/ann"
    boot "$1"
    on "$1" 'useradd -m -s /bin/bash ann; ln -s /srv/packages/* .; ln -s /srv/packages/* ~ann; apt-get update' >>log
}

destroy_host() {
    [ ! -e "nspawn$1" ] || power_off "$1"
    umount "node$1"
    ip link delete "port$1"
    ip netns delete "node$1"
    rm -r {node,scratch,changes}"$1"
}

# Three clean hosts, in place of all others.
starts_afresh() {
    for host in $(running_hosts); do destroy_host "$host"; done
    rm -f archive/muster.deb
    (cd archive && dpkg-scanpackages . >Packages 2>/dev/null)
    everywhere create_host
}

# publish NUMBER [SED]: offers the package to apt as a later release, with this change to its unit.
publish() {
    [ -d unpacked ] || dpkg-deb --raw-extract "$packages"/*.deb unpacked
    cp -al unpacked release
    sed -i "/^Version:/s/$/+$1/" release/DEBIAN/control
    sed -i "${2:-}" release/usr/lib/systemd/system/muster.service
    dpkg-deb -Znone --build release archive/muster.deb
    rm -r release
    (cd archive && dpkg-scanpackages --hash sha256 . >Packages 2>/dev/null)
}
