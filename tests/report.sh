#!/bin/sh
# Summarises a run of ./tests/run: its slowest parts, its failures and its totals.
# usage: tests/report.sh LOGS SECONDS
#
# Each step has left its command, output and exit code in LOGS/NAME.command, .log and .exit.
set -eu

logs=$1

print_slowest() {
    echo "tests/run: $1 s in all. The slowest builds and targets:"
    awk '
        $1 == "Running" { name = $NF; sub(/.*\//, "", name); sub(/-[0-9a-f]*\)$/, "", name) }
        /^test result: / { seconds[name] += $NF }
        $1 == "Finished" {
            step = FILENAME; gsub(/.*\/|\.log/, "", step)
            seconds[step " (compiling)"] += $NF + ($(NF - 1) ~ /m$/ ? 60 * $(NF - 1) : 0)
        }
        END { for (name in seconds) printf "%6.0f s  %s\n", seconds[name], name }
    ' "$logs"/*.log | sort -rn | head -n 10
}

# Prints the message of each failed test of a step, up to 40 lines, and the command that repeats it.
# Cargo names a test's target after its results.
print_failures() {
    command="cargo test --locked --workspace --config .cargo/suite.toml"
    ! grep -q -e --release "$1.command" ||
        command="CARGO_PROFILE_RELEASE_PANIC=unwind cargo test --locked --workspace --release"
    ! grep -q neighbours.sh "$1.command" || command="tests/neighbours.sh env $command"
    awk -v command="${ROUNDEL_BINARY:+ROUNDEL_BINARY=$ROUNDEL_BINARY }$command" '
        /^test [^ ]* \.\.\. FAILED$/ { names[++count] = $2 }
        /^(note: run with|stack backtrace:|---- |failures:$)/ { lines_left = 0 }
        lines_left-- > 0 && NF { panics[++seen] = "  " $0 }
        /^thread .* panicked at / { panics[++seen] = $2 " " $NF; lines_left = 40 }
        /^failures:$/ && !listed++ { seen = 0 }
        /^test result: / {
            for (i = 1; listed && i <= seen; i++) print "# " substr(panics[i], 1, 400)
            listed = 0
        }
        /^error: .* to rerun pass `/ {
            split($0, parts, "`")
            line = "PATH=$PWD/target/venv/bin:$PATH:$PWD/target/tools/usr/bin " command " " parts[2]
            if (!count) print line
            for (; count; count--) print line " -- --include-ignored --exact " names[count]
        }
        END { print "# The output is in " FILENAME }
    ' "$1.log"
}

# count WORD FILE...: adds up the tests that the results list as `passed` or `failed`.
count() {
    word=$1
    shift
    awk -v word="$word;" '
        /^test result: / { for (i = 1; i < NF; i++) if ($(i + 1) == word) sum += $i }
        END { print sum + 0 }
    ' "$@"
}

print_slowest "$2"
if [ -s "$logs/repeated" ]; then
    echo "tests/run: these passed only when repeated. On an idle machine that is a fault:"
    cat "$logs/repeated"
fi
failed=0
for file in "$logs"/*.exit; do
    step=${file%.exit}
    [ "$(cat "$file")" -ne 0 ] || continue
    echo "tests/run: the step ${step##*/} FAILED. To repeat a test, run its line:"
    print_failures "$step"
    # A step that was killed or did not compile names no test, and counts as one failure.
    tests=$(count failed "$step.log")
    failed=$((failed + (tests > 0 ? tests : 1)))
done
echo "$(count passed "$logs"/*.log) passed, $failed failed"
