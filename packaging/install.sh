#!/bin/sh
# Installs or upgrades muster in /usr/local, with a systemd service. Needs no network.
set -eu
export MUSTER_PREFIX=/usr/local PATH="$PATH:/usr/sbin:/sbin"
list=$MUSTER_PREFIX/share/muster/installed-files
cd "$(dirname "$0")"

usage() {
    echo "usage: install.sh            install or upgrade"
    echo "       install.sh --remove   uninstall, and keep the node's data and settings"
    echo "       install.sh --purge    uninstall, and delete them"
}

fail() {
    echo "install.sh: $*" >&2
    exit 1
}

# put FILE TARGET: by renaming, because a running node has its binary open.
put() {
    if [ -x "$1" ]; then mode=755; else mode=644; fi
    install -D -m $mode "$1" "$2.new"
    mv -f "$2.new" "$2"
    echo "$2"
}

install_files() {
    [ "$(uname -sm)" = "Linux x86_64" ] || fail "this package is for Linux on x86_64"
    sha256sum --quiet --check SHA256SUMS || fail "the package is damaged: download and unpack it again"
    install -d "$(dirname $list)"
    sed -n 's|^[0-9a-f]*  files/||p' SHA256SUMS | while read -r file; do
        put "files/$file" "$MUSTER_PREFIX/$file"
    done >$list.new
    put files/share/muster/needrestart.conf /etc/needrestart/conf.d/muster.conf >>$list.new
    put files/share/muster/ufw.profile /etc/ufw/applications.d/muster >>$list.new
    [ ! -e $list ] || grep -vxFf $list.new $list | xargs rm -f
    mv $list.new $list
    hooks/postinst configure
}

remove_files() {
    [ -e $list ] || return 0
    hooks/prerm remove
    xargs rm -f <$list
    rm -rf $MUSTER_PREFIX/share/muster $MUSTER_PREFIX/share/doc/muster
}

case "$*" in
"" | --remove | --purge) ;;
-h | --help) usage && exit 0 ;;
*) usage >&2 && exit 2 ;;
esac
[ "$(id -u)" = 0 ] || fail "run this with sudo. To use muster without a service, copy files/bin/muster anywhere"
[ ! -e /usr/lib/systemd/system/muster.service ] || fail "the .deb is installed: use apt, or run \`apt remove muster\` first"
if [ $# = 0 ]; then
    install_files
else
    remove_files
    hooks/postrm "${1#--}"
fi
