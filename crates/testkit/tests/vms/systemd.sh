# The steps of systemd.rs. They run as root in a Debian guest, which is the host of the VM `web`.
set -eu
cd /root

fail() {
    echo "$*"
    muster vm inspect web || :
    journalctl --no-pager -n 40 -u muster -u 'muster-vm-*'
    exit 1
}

same() { [ "$2" = "$3" ] || fail "$1: '$2' instead of '$3'"; }

eventually() {
    deadline=$(($(date +%s) + 400))
    until "$@" >seen 2>&1; do
        [ "$(date +%s)" -lt $deadline ] || fail "still not: $*; seen instead: $(cat seen)"
        sleep 1
    done
}

answers() { [ "$(busybox wget -q -O - 127.0.0.1:8080/etc/hostname)" = web ]; }
hypervisor() { cat /var/lib/muster/vms/*/*.pid; }
cgroup() { echo "/sys/fs/cgroup$(cut -d : -f 3 "/proc/$(hypervisor)/cgroup")"; }
in_force() {
    muster vm inspect web -o json | python3 -c 'import json, sys
print(*sorted(name for name, limit in json.load(sys.stdin)["host"]["limits"].items() if limit["in_force"]))'
}

prepare() {
    # Reboots are quicker without it.
    touch /etc/cloud/cloud-init.disabled
    mkdir -p /etc/muster image/bin image/opt
    printf 'data_dir = "/var/lib/muster"\nkernel = "%s"\n' /boot/vmlinuz-* >/etc/muster/node.toml
    cp /bin/busybox image/bin/sh
    cp /bin/busybox image/opt/grep
    python3 -c 'import os, struct; os.setxattr("image/opt/grep", "security.capability", struct.pack("<5I", 0x2000001, 10, 0, 0, 0))'
    # Not busybox, which gives up what its setuid bit grants.
    install -o 1234 -g 70000 -m 4755 /usr/bin/id image/opt/id
    cp --parents -L $(ldd /usr/bin/id | grep -o '/[^ ]*') image
    tar --xattrs -C image -cf image.tar .
}

# install_unit FILE
install_unit() {
    cp "$1" /etc/systemd/system/muster.service
    systemctl daemon-reload
    systemctl enable --now muster
    eventually muster volume list
    muster image import app image.tar
    muster volume create data --size 64M
    muster vm create web --image app -m 128 -u 1000 -p 8080:80 -v data:/data --egress none \
        --cpu-percent 80 --io-rate 20M --iops 900 -- \
        sh -c 'trap "echo stopped >/data/end; exit" TERM; httpd -f & wait'
    runs
}

runs() {
    muster vm wait web --timeout-s 400 || fail "it does not run"
    eventually answers
}

uninstall() {
    systemctl kill --kill-who=main -s INT muster
    eventually sh -c '! systemctl is-active muster && ! ls -d /sys/fs/cgroup/system.slice/muster-vm-*'
    rm -r /var/lib/muster
}

upgrade() {
    cp /usr/local/bin/muster /usr/local/bin/muster.new
    mv /usr/local/bin/muster.new /usr/local/bin/muster
    systemctl restart muster
}

# The VM, its port and a command in it outlast a stop, an upgrade and a crash of the node.
survives() {
    before=$(hypervisor)
    rm -f input output
    mkfifo input
    muster vm exec web -- sh -c 'cat; exit 7' <input >output &
    exec 3>input
    for step in : 'systemctl stop muster' upgrade 'systemctl kill --kill-who=main -s KILL muster'; do
        $step
        answers || fail "the port does not answer after $step"
        systemctl start muster
        echo "$step" >&3
        eventually grep -x "$step" output
    done
    exec 3>&-
    wait $! && code=0 || code=$?
    same "exit code, lines and hypervisor" "$code $(wc -l <output) $(hypervisor)" "7 4 $before"
}

# limited NAMES: `inspect` has these in force, and the kernel agrees.
limited() {
    same "in force" "$(in_force)" "$1"
    same "limits" "$(cat "$(cgroup)/cpu.max") $(cat "$(cgroup)/memory.max")" "80000 100000 $((324 << 20))"
    grep 'nr_throttled [1-9]' "$(cgroup)/cpu.stat" || fail "its boot was never throttled"
    [ "$(cat "$(cgroup)/memory.current")" -gt $((32 << 20)) ] || fail "its memory is charged elsewhere"
}

limited_in_io() {
    same io.max "$(cat "$(cgroup)/io.max")" "$(cat /sys/block/vda/dev) rbps=20971520 wbps=20971520 riops=900 wiops=900"
}

# udev touches /dev/kvm whenever a machine is created. An idle node must not take that for a reason to test KVM again.
leaves_kvm_alone() {
    timeout 25 udevadm monitor --kernel --subsystem-match=misc >events || :
    same "machines created" "$(grep -c misc/kvm events)" 0
}

has_the_attributes_of_its_image() {
    same "the node's user" "$(stat -c %U "/proc/$(systemctl show -P MainPID muster)")" muster
    script='echo $(stat -c "%u:%g %a" /opt/id) $(/opt/id -ru) $(/opt/id -u) $(/opt/grep CapEff /proc/self/status)'
    same "attributes" "$(muster vm exec web -- sh -c "$script")" "1234:70000 4755 1000 1234 CapEff: 000000000000000a"
}

restart_vm() {
    eventually test -S "/run/user/$(id -u muster)/bus"
    muster vm stop web
    muster vm wait web --until stopped
    muster vm start web
    runs
    muster vm exec web -- sh -c 'rm /data/end'
}

# After a reboot of this host.
was_stopped_gracefully() {
    eventually answers
    runs
    same "its last words" "$(muster vm exec web -- sh -c 'cat /data/end')" stopped
}
