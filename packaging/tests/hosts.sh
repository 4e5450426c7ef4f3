# shellcheck shell=bash disable=SC2154
# The hosts node1 to node3 at 10.0.0.1 to 10.0.0.3, and how the steps talk to them.

PATIENCE=180

fail() {
    trap - ERR
    {
        tail -n 20 log
        for host in 1 2 3; do
            on $host journalctl --no-pager -n 15 -u muster -u muster-upgrade || tail "console$host"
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
        inside { sub(/ +# .*/, ""); printf "%s; ", $0 }
        /^```sh$/ { inside = !skip }' "$pages"/{install,networking,upgrading}.md \
        <(sed -n '/^<!-- test: skip make test WHAT=packages/,/^```$/p' "$pages/backup-and-recovery.md" | grep -v '^<!--')
}

# manual HOST TEXT: runs the block that contains TEXT.
manual() {
    local block
    block=$(blocks | grep -F -- "$2" | tee -a followed)
    on "$1" "${block//muster1_.../${token:-}}"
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
}

create_hosts() {
    mount -t tmpfs tmpfs "$WORK"
    mount -t tmpfs tmpfs /run
    mount -t sysfs sysfs /sys
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    cd "$WORK" || exit
    touch log
    cp -r "$system/srv/archive" archive
    (cd archive && dpkg-scanpackages . >Packages 2>/dev/null)
    ip link add lan up type bridge
    ip address add 10.0.0.254/24 dev lan
    for host in 1 2 3; do
        ip netns add node$host
        ip link add port$host up master lan type veth peer name eth0 netns node$host
        printf 'address add 10.0.0.%s/24 dev eth0\nlink set eth0 up\nlink set lo up\n' $host | ip -n node$host -batch -
        mkdir {node,changes,scratch}$host
        mount -t overlay overlay -o "lowerdir=$system,upperdir=changes$host,workdir=scratch$host" node$host
        echo node$host >node$host/etc/hostname
        echo '127.0.0.1 localhost' >node$host/etc/hosts
        : >node$host/etc/resolv.conf
        echo 'deb [trusted=yes] copy:/srv/archive ./' >node$host/etc/apt/sources.list
        echo 'APT::Get::Assume-Yes "true";' >node$host/etc/apt/apt.conf.d/yes
        boot $host
        on $host 'ln -s /srv/packages/* .; apt-get update' >>log
    done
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
