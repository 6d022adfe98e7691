#!/bin/sh
# Prints names.txt from a compiled IANA time zone database: names.sh /usr/share/zoneinfo >names.txt
set -eu

cd "$1"
echo "# IANA time zone database $(sed -n '1s/^# version //p' tzdata.zi) (public domain), by names.sh."
echo "# Each line has a POSIX rule and the names of the zones that follow it."
awk '$1 == "Z" { print $2 } $1 == "L" { print $3 }' tzdata.zi | grep -vx Factory | LC_ALL=C sort |
    while read -r name; do
        # The last line of a TZif file is the rule for all times after its last transition.
        printf '%s %s\n' "$(tail -n 1 "$name")" "$name"
    done |
    awk '{ names[$1] = names[$1] " " $2 } END { for (rule in names) print rule names[rule] }' |
    LC_ALL=C sort
