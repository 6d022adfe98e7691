#!/usr/bin/env bash
# Records the profile for the static binaries: builds an instrumented one, loads a ring of three in a
# network namespace, and replaces profile.xz and hot.xz. Needs root, and Debian on amd64.
# With --check it replaces nothing, and fails if the profile has gone stale.
set -euo pipefail

# The profile is stale if it matches less than this share of the busy functions.
match_percent_min=95
case ${1:-} in
'' | --check | --in-namespace) ;;
*) echo "usage: image/pgo/record.sh [--check]" >&2 && exit 2 ;;
esac

script=$(realpath "$0")
cd "$(dirname "$script")/../.."

# repeat COUNT CLIENTS PATH [OPTION...]: sends requests to each board, for 500 names in turn.
repeat() {
    local count=$1 clients=$2 path=$3 port jobs=()
    shift 3
    for port in 38400 38401 38402; do
        seq "$count" | awk -v url="http://127.0.0.1:$port$path" '{ print "url = " url $1 % 500 }' |
            curl --fail --no-progress-meter --parallel --parallel-max "$clients" --config - "$@" >/dev/null &
        jobs+=($!)
    done
    for port in "${jobs[@]}"; do wait "$port"; done
}

# bench OPERATION: calls each board over JSON-RPC.
bench() {
    printf '127.0.0.1:%s\n' 3840{0,1,2} | xargs -P 3 -n 1 "$binary" bench --clients 20 \
        --keys 3000 --rate 700 --seconds 30 --operation "$1" --node
}

load() {
    bench put
    bench get
    repeat 2000 16 /kv/strong/ --request PUT --data 1234567890
    repeat 2000 16 /kv/strong/
    "$binary" call set_key_history '["", 86400]' --node 127.0.0.1
    bench put
    repeat 15000 16 /kv/sensor/ --request PUT --data 21.5
    repeat 1000 4 /kv/sensor/ --get --data 'history&step_ms=60000'
    "$binary" call set_bucket '["box"]' --node 127.0.0.1
    head -c 1000 /dev/urandom >small
    head -c 3000000 /dev/urandom >large
    repeat 1000 4 /files/box/small --request PUT --data-binary @small
    repeat 1000 4 /files/box/small
    repeat 20 1 /files/box/large --request PUT --data-binary @large
    repeat 20 1 /files/box/large
}

# start_ring NAME NUMBER...
start_ring() {
    local board
    for board in "${@:2}"; do
        LLVM_PROFILE_FILE=$PWD/$board/board.profraw "$binary" run --interface lo --data "$board" \
            --cluster "$1" --port $((38400 + board)) --key-file cluster.key &
        boards+=($!)
    done
    sleep 8
}

if [[ ${1:-} == --in-namespace ]]; then
    binary=$2 boards=()
    cd "$3"
    ip link set lo up
    export LLVM_PROFILE_FILE=/dev/null
    "$binary" key new cluster.key
    trap 'kill "${boards[@]}"; wait' EXIT
    start_ring roundel {0..2}
    load
    # For discovery, handshakes and gossip.
    start_ring large {10..39}
    exit
fi

image/cross.sh --tools
apt-get install -q -y --no-install-recommends curl gcc xz-utils
# The profile's tool and runtime must have the compiler's version of LLVM.
rustup component add llvm-tools
libraries=$(rustc --print target-libdir)
profdata=$libraries/../bin/llvm-profdata
work=$PWD/target/cross/instrumented/ring
rm -rf "$work" && mkdir -p "$work"
# The profiler's runtime is built for glibc, and calls one function by a name that musl lacks.
cc -r -o "$work/runtime.o" -u __llvm_profile_runtime -u __llvm_profile_instrument_target \
    "$libraries"/libprofiler_builtins-*.rlib -x c - <<'C'
#include <string.h>
char *__strdup(const char *text) { return strdup(text); }
C
binary=$PWD/$(PROFILER_RUNTIME=$work/runtime.o image/cross.sh x86_64)
unshare --net "$script" --in-namespace "$binary" "$work"

"$profdata" merge "$work"/*/board.profraw --output "$work/all"
rm "$work"/*/board.profraw

# records PROFILE: prints a paragraph for each function.
records() {
    "$profdata" merge --text "$1" | grep -v '^[#:]'
}

# functions COUNT: prints the record of each function with a block that ran this often: its name,
# hash, number of counters, and the counters. sha2 is left out, because a Pi 4 runs other code in it.
functions() {
    records "$work/all" |
        awk -v RS= -v ORS='\n\n' -F '\n' -v least="$1" '
            $1 !~ /^sha2\.|_4sha2$|^_RN[a-zA-Z]*Cs[0-9a-zA-Z]*_4sha2/ {
                for (at = 4; at < 4 + $3; at++) if ($at >= least) { print; next }
            }
        '
}

if [[ ${1:-} == --check ]]; then
    xz -dc image/pgo/profile.xz >"$work/committed"
    # LLVM uses the counters of a function only if its name and its hash both match.
    percent=$(awk -v RS= -F '\n' '
        NR == FNR { known[$1, $2]; next }
        { busy++; matching += ($1, $2) in known }
        END { print int(100 * matching / busy) }
    ' <(records "$work/committed") <(functions 40000))
    echo "The profile matches $percent % of the busy functions."
    ((percent < match_percent_min)) || exit 0
    echo "It is stale: run image/pgo/record.sh, and commit the result." >&2
    exit 1
fi

{ echo :ir && functions 5000; } >"$work/profile.txt"
"$profdata" merge "$work/profile.txt" --output "$work/profile"
xz -9e <"$work/profile" >image/pgo/profile.xz
# Without `minsize` a function is compiled as at level "s", and without `optsize` too as at level 2.
{
    functions 5000 | awk -v RS= '{ print $1 ":minsize" }'
    functions 40000 | awk -v RS= '{ print $1 ":optsize" }'
} | sed 's/.*;//' | LC_ALL=C sort -u | xz -9e >image/pgo/hot.xz
