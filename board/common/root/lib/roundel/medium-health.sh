# Part of `medium`: warns before the store's disk fails, from its SMART data and from undervoltage.
# shellcheck shell=dash disable=SC2154,SC2034

# The last reading: UUID SERIAL REALLOCATED PENDING [SYMPTOM]. The UUID of a boot disk is `boot`.
wear=/data/medium-wear
# One physical sector of 4 KiB counts as eight.
pending_max=8
health_at=0 health_uuid='' smart_at=0 transfers='' has_undervoltage=''

# Prints SERIAL REALLOCATED PENDING VERDICT from smartctl's output, or nothing if the disk has not answered.
# An unknown count is `-`. Vendors reuse the numbers of attributes, so the names must match too.
parse_smart() {
    awk 'BEGIN { serial = reallocated = pending = "-" }
        /^Serial [Nn]umber: +[^ ]/ { serial = $NF }
        /^SMART overall-health .*: (PASSED|FAILED)/ { verdict = /FAILED/ ? "failed" : "passed" }
        # An NVMe disk also fails the assessment while it is merely too hot.
        /^Critical Warning: +0x02/ { verdict = "passed" }
        $1 == 5 && $2 ~ /^(Realloc|Retired)/ { reallocated = $10 + 0 }
        $1 == 197 && $2 == "Current_Pending_Sector" { pending = $10 + 0 }
        /^Media and Data Integrity Errors:/ { gsub(/[^0-9]/, ""); pending = $0 + 0 }
        END { if (verdict || reallocated pending != "--") print serial, reallocated, pending, verdict }'
}

has_grown() {
    [ "$1" != - ] && [ "$2" != - ] && [ "$2" -gt "$1" ]
}

# record_smart SERIAL REALLOCATED PENDING [VERDICT]: a symptom stays for as long as the store is on this disk.
record_smart() {
    local id serial reallocated pending symptom line
    read -r id serial reallocated pending symptom <$wear
    [ "$id $serial" = "${uuid:-boot} $1" ] || reallocated=- pending=- symptom=''
    # A used disk may arrive in that state. NVMe has no reallocated sectors, and counts errors of the past.
    [ "$2" = - ] || ! has_grown $pending_max "$3" || symptom='has many unreadable sectors'
    ! has_grown "$reallocated" "$2" || symptom='has a growing number of reallocated sectors'
    ! has_grown "$pending" "$3" || symptom='has a growing number of unreadable sectors'
    [ "${4:-}" != failed ] || symptom='has failed its own health assessment'
    [ "$2" = - ] || reallocated=$2
    [ "$3" = - ] || pending=$3
    line="${uuid:-boot} $1 $reallocated $pending $symptom"
    [ "$line" != "$(cat $wear)" ] || return 0
    echo "$line" >$wear.new && sync $wear.new && mv $wear.new $wear && sync /data
    changed=yes
}

# read_smart DISK: does not ask for the power mode, because some adapters always answer that the disk sleeps.
read_smart() {
    local type output reading
    # smartctl exits with 1 for a USB adapter that it does not know. Most of those implement SAT.
    for type in auto sat; do
        output=$(timeout -s KILL 20 smartctl -d $type -i -H -A "/dev/$1")
        [ $? -eq 1 ] || break
    done
    reading=$(echo "$output" | parse_smart | tr -cd 'A-Za-z0-9 -')
    # shellcheck disable=SC2086
    [ -z "$reading" ] || record_smart $reading
    reading=${reading#* }
    echo "SMART of $1 (reallocated, pending, assessment): ${reading:-unknown}" >/run/smart
}

# A reading would wake a sleeping disk. So one that is due waits for a minute in which the disk has
# transferred data.
watch_health() {
    local disk="$card" before="$transfers" sectors_read sectors_written
    [ "$health_uuid" = "$uuid" ] || health_uuid=$uuid health_at=0 smart_at=0
    [ "$now" -ge $health_at ] || return 0
    health_at=$((now + 60)) transfers=''
    if [ -z "$has_undervoltage" ] && dmesg | grep -qiE 'under-?voltage detected'; then
        has_undervoltage=yes changed=yes
    fi
    [ -z "$uuid" ] || { [ "$(storage_state)" = working ] && read -r disk _ <"$store_entry/layout"; } || return 0
    case $disk in mmcblk* | vd*) return 0 ;; esac
    read -r _ _ sectors_read _ _ _ sectors_written _ <"/sys/block/$disk/stat"
    transfers="$sectors_read $sectors_written"
    [ "$now" -ge $smart_at ] && [ "$transfers" != "$before" ] || return 0
    read_smart "$disk"
    smart_at=$((now + 86400))
}

health_problems() {
    local id symptom
    [ -z "$has_undervoltage" ] || echo "[voltage_low] the supply voltage has dropped too low, which can damage data; use the \
official power supply, give the disk its own power, and restart the board"
    read -r id _ _ _ symptom <$wear
    [ -n "$symptom" ] && [ "$id $(storage_state)" = "${uuid:-boot} working" ] || return 0
    echo "[disk_worn] the disk is wearing out: it $symptom; leave it attached, plug in a new disk, and choose Erase and use \
for the new one under Boards on the web page. The data then moves there"
}
