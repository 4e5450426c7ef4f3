# shellcheck shell=dash
# Runs one build in the guest, and writes the image to standard output. The arguments are those of `buildctl build`.

# The cache volume is mounted here. Without one, this folder of the root disk can hold overlays too.
cache=/var/lib/containerd
private=/dev/shm/build
export DOCKER_CONFIG=$private
export SSL_CERT_DIR=$private/authorities:/etc/ssl/certs

# BuildKit uses the node's proxy, and passes it to the steps without storing it. The build's own arguments come later, and win.
while IFS= read -r variable; do
    export "${variable?}"
    set -- "--opt=build-arg:$variable" "$@"
done <$private/proxy

used_percent() { df -P $cache | awk 'END { print $5 + 0 }'; }
start_afresh() { rm -rf $cache/buildkit; }

# A build that was interrupted has not pruned.
[ "$(used_percent)" -lt 90 ] || start_afresh

buildkitd --config $private/buildkitd.toml --root $cache/buildkit --containerd-worker=false --oci-worker-gc=false \
    --oci-worker-net=host >$private/log 2>&1 &
daemon=$!
until [ -S /run/buildkit/buildkitd.sock ] && grep -q 'running server' $private/log; do
    if ! kill -0 $daemon 2>/dev/null; then
        tail -n 20 $private/log >&2
        grep -q -e toml -e 'not found' $private/log || start_afresh
        exit 100
    fi
    sleep 0.2
done

buildctl build --progress plain --frontend dockerfile.v0 --local context=/build/context --local dockerfile=$private/dockerfile \
    --output type=oci,compression=uncompressed "$@"
status=$?

if [ "$(used_percent)" -gt 50 ]; then
    buildctl prune --all --keep-storage "$(df -Pm $cache | awk 'END { print int($2 / 2) }')" >/dev/null
fi
kill $daemon
wait $daemon
exit $status
