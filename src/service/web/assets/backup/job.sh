#!/bin/sh
# The daily backup to a roundel ring. Its settings, password and log are in the same folder.
#
#   run            what the scheduler starts every hour; it backs up once a day
#   run now        backs up now
#   run repair     repairs the backup, and asks before it accepts a loss
#   run restore    restores the last good backup into a new folder
#
# The ring gets a report with counts and the chosen folders, but no names of files.
set -eu
cd "${0%/*}"
mode=${1:-scheduled}
# More unreadable files than this are a problem.
locked_max=20

# number FILE
number() {
    grep -sx '[0-9][0-9]*' "$1" || echo 0
}

# request PATH [OPTION...]: with `-K login` it is signed, which does not reveal the key.
request() {
    path=$1 && shift
    curl -q -fks --noproxy '*' --connect-timeout 5 -m 60 "$@" "https://${host}/$path"
}

# Only this ring has a repository that the password opens. restic may not resolve a name that curl does.
find_ring() {
    cat host addresses boards 2>/dev/null | awk '!seen[$0]++' >candidates
    while read -r host; do
        address=$(request "$bucket/config" -K login -4 -o /dev/null -w '%{remote_ip}:%{remote_port}') || continue
        ROUNDEL_HOST=$address ./restic --no-lock cat config </dev/null >/dev/null || continue
        host=$address && echo "$host" >host
        request 'rpc?jsonrpc&method=get_cluster_state' | grep -o '"addr":"[0-9.]*","port":[0-9]*' |
            sed 's/"addr":"//; s/","port"//' >boards.new
        [ ! -s boards.new ] || mv boards.new boards
        return
    done <candidates
    echo 'NO BACKUP: the ring was not found, or it no longer has this backup or its key. See its web page.'
    exit 1
}

# finish STATE MESSAGE
finish() {
    printf '%s\n' "$2"
    {
        printf '%s\n' "state=$1" "key=$(sed -n 's/^user = \(.*\):.*/\1/p' login)" "system=$(uname)"
        for name in good_s verified_s files bytes locked closed; do echo "$name=$(number $name)"; done
        echo "snapshot=$(grep -s . snapshot)"
        echo "links=$(grep -c . links)"
        sed 's/^/missing=/' missing
        sed 's/^/folder=/' folders
    } | head -c 4000 >report
    request "$bucket/roundel-report.txt" -K login -T report >/dev/null || { echo 'The ring did not take the report.'; rm -f last; }
    [ "$1" = good ]
    exit
}

agrees() {
    [ "$mode" = repair ] && printf '%s [y/N] ' "$1" && read -r answer && [ "$answer" = y ]
}

has_file() {
    [ "$(find . -type f ! -name .DS_Store ! -name desktop.ini -exec test -r {} \; -print -quit)" ]
}

# A subfolder that has moved to another disk stays in the backup. Other links may lead anywhere.
follow_links() {
    for entry in "$1"/*; do
        sub=$entry/
        [ -L "$entry" ] || { [ ! -d "$sub" ] || grep -qsxF "$sub" seen || printf '%s\n' "$sub" >>seen; continue; }
        if grep -qsxF "$sub" seen; then
            (cd -P "$sub" && has_file && pwd) >>found || printf 'The link leads to no files: %s\n' "$sub" >>unplugged
            continue
        fi
        real=$(cd -P "$sub" 2>/dev/null && pwd) || continue
        case $real in "$1"/*) ;; *) grep -qxF "$real" found || printf 'NOT in the backup, because it is a link: %s\n' "$sub" ;; esac
    done
}

# Many hidden folders are closed to their user, so only one that was open before counts.
check_hidden() {
    for sub in "$1"/.[!.]*/ "$1"/.[!.]*/*/ "$1"/.[!.]*/*/*/; do
        case $sub in "$1"/.Trash/* | "$1"/.cache/*) continue ;; esac
        if [ -r "$sub" ] && [ -x "$sub" ]; then
            printf '%s\n' "$sub" >>seen
        elif grep -qsxF "$sub" seen; then
            printf 'Cannot open %s\n' "$sub" >>unplugged
        fi
    done
    [ ! -e seen ] || LC_ALL=C sort -uo seen seen
}

# Writes the folders to back up to `found`, and those within them that cannot be opened to `denied`.
list_folders() {
    grep -a . folders | while IFS= read -r it; do
        (cd -P "$it" && has_file && pwd) || printf '%s\n' "$it" >>missing
    done >roots
    cp roots found && : >unplugged
    while IFS= read -r it; do follow_links "$it"; check_hidden "$it"; done <roots >links
    while IFS= read -r it; do
        (cd "$it" && LC_ALL=C find . \( -name '.?*' -o -name lost+found -o -path ./Library \) -prune -o -size -1 >/dev/null) || :
    done <found 2>&1 | grep -aE '(denied|permitted)$' | sort - unplugged >denied
    grep -c . denied >closed || :
    cat links denied
}

# check [OPTION]: only restic's verdict counts as damage, and not a lost connection.
check() {
    for _ in 1 2; do
        # restic would ask for each missing pack for minutes.
        ./restic check "$@" 2>&1 | sed '/^pack .*does not exist/q' >checked
        grep -q 'no errors were found' checked && return
        find_ring
        ./restic --quiet unlock
    done
    tail -n 20 checked
    grep -qE '^pack .*does not exist|contains errors|LoadIndex returned|index is damaged' checked || finish failed 'The backup could not be checked.'
    : >damaged
    return 1
}

# restic keeps using a pack with wrong bytes. Its name is its hash, which proves the damage. A copy stays here.
# restic 0.17 saves the intact parts.
set_damaged_packs_aside() {
    ./restic check --read-data 2>&1 | grep -oE '(pack|want) [0-9a-f]{8}' | sed 's/.* /^/' >suspects
    [ -s suspects ] || return 0
    for id in $(./restic --quiet list packs | grep -f suspects); do
        pack=$bucket/data/$(printf %.2s "$id")/$id
        request "$pack" -K login -o pack || continue
        hash=$(sha256sum pack 2>/dev/null || shasum -a 256 pack)
        if [ "${hash%% *}" = "$id" ] || ./restic repair packs "$id" </dev/null 2>/dev/null; then continue; fi
        [ "${accepts_loss:-}" ] || agrees 'restic 0.17 or later saves more of a damaged backup. This one may lose earlier backups. Go on with it?' ||
            finish damaged 'The backup is DAMAGED. Install a newer restic, and repair it again.'
        accepts_loss=yes
        mv pack "damaged-$id" && request "$pack" -K login -X DELETE
    done
}

# After a failed restore, all data is read.
is_damaged() {
    [ ! -e damaged ] || return 0
    if [ -e unrestored ]; then set -- --read-data; fi
    check "$@" || return 0
    rm -f unrestored
    return 1
}

rebuild_index() {
    ./restic repair index "$@" 2>/dev/null || ./restic rebuild-index "$@"
}

drop_damaged_snapshots() {
    ./restic repair snapshots --forget 2>/dev/null && return
    for id in $(./restic --quiet list snapshots); do
        if ./restic --no-cache dump "$id" / 2>&1 >/dev/null | grep -q 'not found in repository'; then ./restic forget "$id"; fi
    done
}

# summary NAME: prints a member of restic's last message.
summary() {
    sed -n 's/.*"'"$1"'":"\{0,1\}\([0-9a-f]*\).*/\1/p' summary
}

back_up() {
    ./restic backup --json --quiet --files-from-verbatim found --exclude-caches --exclude .cache \
        --exclude "$PWD/pack*" --exclude "$PWD/damaged-*" "$@" 2>errors |
        grep '"snapshot_id"' >summary || :
    grep -ac '"during":"archival"' errors >locked || :
    sed 's/.*"item":\(".*"\)}$/Cannot read \1/' errors | sort -u | head -n 50
}

verify() {
    if [ "$mode" = repair ] && [ -e damaged ]; then
        check --read-data || { agrees 'Earlier backups lack files. Give up those that are damaged? restic before 0.16 deletes each of them whole.' && drop_damaged_snapshots && check --read-data; } || return
        rm -f damaged unrestored
    elif [ $(($(date +%s) - $(number verified_s))) -lt 604800 ]; then
        check
        return
    else
        check --read-data-subset=1G || return
    fi
    date +%s >verified_s
}

# Prints the newest snapshot's id and size, as the lines of a report.
describe_latest() {
    ./restic --no-lock ls --json latest 2>/dev/null | awk '
        NR == 1 && match($0, /"id":"[0-9a-f]*/) { print "snapshot=" substr($0, RSTART + 6, RLENGTH - 6) }
        /"type":"file"/ { files++; if (match($0, /"size":[0-9]*/)) bytes += substr($0, RSTART + 7, RLENGTH - 7) }
        END { printf "files=%.0f\nbytes=%.0f\n", files, bytes }'
}

# A job compares its first backup with the last good one of the job before it, which may have left no report.
load_baseline() {
    request "$bucket/roundel-report.txt" -K login -o earlier || describe_latest >earlier
    for name in good_s snapshot bytes files; do sed -n "s/^$name=//p" earlier >$name; done
}

# Ends the run if the new snapshot lacks more than the owner has accepted.
judge() {
    touch denied.accepted
    if [ "$(comm -23 denied denied.accepted)" ] || [ "$(number locked)" -gt $(($(number locked.accepted) + locked_max)) ]; then
        agrees 'Leave out what cannot be read?' ||
            finish incomplete 'The backup is INCOMPLETE. Make the folders and files above readable. On macOS, give Full Disk Access to /bin/sh.'
        cp denied denied.accepted && cp locked locked.accepted
    fi
    files=$(summary total_files_processed) bytes=$(summary total_bytes_processed)
    if [ $((files * 3)) -lt $(($(number files) * 2)) ] || [ $((bytes * 3)) -lt $(($(number bytes) * 2)) ]; then
        echo "The backup has SHRUNK from $(number files) files and $(number bytes) bytes to $files and $bytes."
        agrees 'Did you remove them on purpose?' || finish shrunk 'All earlier backups are kept. On the web page choose Restore, or Repair if you removed the files on purpose.'
    fi
    echo "$files" >files && echo "$bytes" >bytes
    summary snapshot_id >snapshot
    date +%s >good_s
}

bucket=${PWD##*/}
if [ "$mode" = restore ]; then
    find_ring
    target=$HOME/restored-$(date +%F-%H%M%S)
    # For a week, a restore that has failed is tried again. A repair may have replaced its snapshot.
    wanted=$(find retry -mtime -7 -exec cat {} \; 2>/dev/null | grep . || grep -s . snapshot || echo none)
    id=$(./restic --no-lock snapshots --json | grep -oE '"(original|id)":"[0-9a-f]*' |
        awk -F'"' -v wanted="$wanted" 'index($4, wanted) == 1 { found = 1 } found && $2 == "id" { print $4; exit }' | grep .) ||
        { id=latest && echo 'The last good backup was not found, so you get the newest. It may LACK FILES.'; }
    mkdir "$target" && echo 'Signature: 8a477f597d28d172789f06886806bc55' >"$target/CACHEDIR.TAG"
    if ! ./restic --no-lock restore "$id" --target "$target"; then
        : >unrestored && echo "$id" >retry
        printf 'NOT ALL files are in %s. Keep that folder, choose Repair on the web page, and restore again.\n' "$target"
        exit 1
    fi
    echo "Your files are in $target"
    if grep -qsxF "$wanted" retry; then echo 'This is the backup that had failed. Files that you gave up are EMPTY OR INCOMPLETE in it, so overwrite none of yours.'; fi
    rm -f retry
    echo 'That folder is NOT backed up. Move what you need out of it, but not CACHEDIR.TAG. Then delete it.'
    grep -qsxE 'state=(incomplete|shrunk|damaged)' report || exit 0
    printf 'A NEWER backup exists, which lacks files. To get it too, run: "%s/restic" restore latest --target ~/newer\n' "$PWD"
    exit
fi
# macOS has no flock command.
exec 9>lock
flock -n 9 2>/dev/null || perl -e 'open L, ">&=9"; exit !flock L, 6' 2>/dev/null || { echo 'A backup is running already.'; exit 1; }
if [ "$mode" = scheduled ]; then
    grep -qsx "$(date +%F)" last && exit
    exec >log 2>&1
    : >result
    trap 'echo $? >result' EXIT
fi
find_ring
[ -e files ] || load_baseline
: >missing
list_folders
if [ -s missing ]; then
    echo 'These folders are missing, empty or unreadable:' && cat missing
    { [ -s roots ] && agrees 'Stop backing them up?'; } || finish missing 'NO BACKUP was made. Bring them back. If they have moved, choose Add a folder on the web page, and then Repair.'
    grep -avxFf missing folders >folders.new && mv folders.new folders && : >missing
fi
./restic --quiet unlock || :
if [ "$mode" = repair ] && is_damaged; then
    rebuild_index --read-all-packs
    set_damaged_packs_aside
    rebuild_index
    back_up --force
else
    back_up
fi
verify || :
[ ! -s summary ] || date +%F >last
[ ! -e damaged ] || [ "$mode" != repair ] || finish damaged 'The backup is still DAMAGED. Repair it again, and give up the damaged files. If that fails, keep it and set up one with a new name.'
[ ! -e damaged ] || finish damaged 'The backup is DAMAGED. Choose Repair on the web page.'
[ -s summary ] || finish failed 'NO BACKUP was made, for the reason above.'
judge
# Snapshots with other folders expire with the rest. The last ones of an earlier computer stay.
./restic --quiet forget --group-by host --keep-within 7d --keep-weekly 5 --keep-monthly 12 --prune || echo 'Old backups were not removed.'
[ -e result ] || finish unscheduled 'The backup was made, but NO DAILY BACKUP is set up. On Linux, install and start cron. Then set it up again on the web page.'
finish good "The backup is good: $files files."
