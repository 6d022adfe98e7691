#!/bin/sh
# The daily backup to a roundel ring. Its settings, password and log are in the same folder.
#
#   run                        what the scheduler starts every hour; it backs up once a day
#   run now                    backs up now
#   run repair                 repairs the schedule and the backup, and asks before it accepts a loss
#   run restore [DAY] [FOLDER] [to PLACE]
#                              restores the last good backup, or that of a day such as 2026-12-22, into a new folder
#   run address HOST[:PORT]    looks for the ring there first
#   run schedule               installs the schedule
#   run remove                 removes the schedule, and keeps this folder
#
# The ring gets a report with counts, the computer's name and the chosen folders, but no names of files.
set -eu
cd "${0%/*}"
mode=${1:-scheduled} bucket=${PWD##*/} system=$(cat system)
job=roundel-backup-$bucket run=.config/roundel/backups/$bucket/run
plist=$HOME/Library/LaunchAgents/$job.plist config=${XDG_CONFIG_HOME:-$HOME/.config}
unit=$config/systemd/user/$job login=$config/autostart/$job.desktop
caches='.cache|.var/app/*/cache|.npm/_cacache|Library/Caches|Xcode/DerivedData|Service Worker/CacheStorage|.Trash|.Trashes|.Trash-*|.local/share/Trash'
in_cache=/\($(echo "$caches" | sed 's,[.],[.],g; s,[*],[^/]*,g')\)/
# More unreadable files than this are a problem.
locked_max=20
# The time that restic gets to open the backup, and the interval at which a run checks that it still can.
patience_s=60
# A scheduled restic is ended after this time, not counting sleep. The next run uses what it has stored.
command_s_max=86400
[ "$mode" = scheduled ] || command_s_max=none
# restic's errors in a restore that leave every file's content complete, and those that prove damage.
harmless=': (failed to restore timestamp|[Ll]chown|[Cc]hmod|[Uu]timesNano|[Ss]ymlink|xattr[.])[^/]*["/: ]'
damage='not found in (repository|pack)|ciphertext verification|wrong (data|hash)|invalid hash|decompressing blob|Unknown blob|key does not exist'

# number FILE
number() {
    grep -sx '[0-9][0-9]*' "$1" || echo 0
}

sha256() {
    { sha256sum 2>/dev/null || shasum -a 256; } | cut -c 1-64
}

# request PATH [OPTION...]
request() {
    path=$1 && shift
    curl -q -fs --cacert authority.crt --noproxy '*' --connect-timeout 5 -m 60 "$@" "https://${host}/$path"
}

# signed FILE BODY [OPTION...]: a signature does not reveal the key. curl before 7.87 always signs the
# hash of the body, and before 7.86 the host without its port, so the headers say just that.
signed() {
    path=$bucket/$1 digest=$(sha256 <"$2") && shift 2
    request "$path" -K login -H "Host: ${host%:*}" -H "x-amz-content-sha256: $digest" "$@"
}

# supervise SECONDS ARGUMENT...: runs restic, and kills it after that time or when the board no longer answers.
# macOS has no timeout command.
supervise() {
    limit_s=$1 && shift
    ./restic "$@" </dev/null &
    pid=$! status=0 waited_s=0
    while sleep 1 && kill -0 "$pid"; do
        waited_s=$((waited_s + 1))
        if [ "$waited_s" != "$limit_s" ]; then
            if [ $((waited_s % patience_s)) != 0 ] || opens "$host" || opens "$host"; then continue; fi
            : >stalled
        fi
        kill -9 "$pid"
    done >/dev/null 2>&1 9>&- &
    { wait "$pid" || status=$?; kill $! || :; wait $! || :; } 2>/dev/null
    return "$status"
}

# opens ADDRESS: only this ring has a repository that the password opens.
opens() (
    export ROUNDEL_HOST="$1"
    supervise "$patience_s" --no-lock cat config >/dev/null
)

# After a stall, restic is not started until the ring is found again.
restic() {
    [ ! -e stalled ] && supervise "$command_s_max" "$@"
}

# probe HOST: sets `host` if restic opens the backup there, and else `cause` if something answers.
# curl resolves names that restic may not, and shows why the ring refuses a request.
probe() {
    host=$1 && : >answer
    host=$(signed config /dev/null --no-fail -4 -o answer -w '%{remote_ip}:%{remote_port}') || case $? in 6 | 7 | 28) return 1 ;; esac
    case $host in '' | :*) host=$1 ;; esac
    case $(LC_ALL=C sed -n 's/.*<Code>\([A-Za-z]*\)<.*/\1/p' answer) in
    InvalidAccessKeyId) reason="The ring at $1 does not know this computer's key. Away from home, that may be somebody else's ring. At home, the backup was retired or taken over, or its key was revoked: set it up again or restore it on the web page, or end it with: ~/$run remove" ;;
    RequestTimeTooSkewed) reason="A clock is wrong. This computer has $(date -u '+%F %H:%M') UTC, and the ring $(sed -n 's/.*<ServerTime>\(.\{10\}\)T\(.....\).*/\1 \2/p' answer). Correct the wrong one." ;;
    NoSuchBucket | NoSuchKey) reason="The ring at $1 no longer has this backup. If nobody meant that, open it under Files on the web page, and choose Undo damage. Otherwise choose Back up this computer there. Only if the backup gets a new name, retire the old one there, and end this job with: ~/$run remove" ;;
    *)
        opens "$host" 2>opened && return
        reason="restic cannot open the backup at $1: $(grep -m 1 . opened || echo 'no answer')."
        ! grep -qE 'invalid data|ciphertext|no key found|Unmarshal' opened || reason="$reason If it was overwritten, open it under Files on the web page, and choose Undo damage."
        ! grep -q x509 opened || reason="$reason Away from home, that may be somebody else's ring. If a board was revoked, the ring has a new certificate authority: choose Back up this computer on the web page again."
        [ "$system" != mac ] || reason="$reason In System Settings, Privacy & Security, Local Network may have to allow it."
        ;;
    esac
    cause=${cause:-$reason}
    return 1
}

find_ring() {
    cause=
    for candidate in $(cat addresses boards host 2>/dev/null | awk '!seen[$0]++') ''; do
        [ -z "$candidate" ] || ! probe "$candidate" || break
    done
    if [ -z "$candidate" ]; then
        # A firewall may block curl and not restic.
        host=$(head -n 1 addresses)
        { [ -z "$cause" ] && opens "$host" 2>/dev/null; } || {
            printf '%s\n' "${cause:-The ring was not found. Check that it is on, and that this computer is at home. If it has a new address, run: ~/$run address NEW-ADDRESS}" >cause
            printf 'NO BACKUP: ' && cat cause
            exit 1
        }
    fi
    echo "$host" >host && rm -f stalled
    request 'rpc?jsonrpc&method=get_cluster_state' | grep -o '"addr":"[0-9.]*","port":[0-9]*' |
        sed 's/"addr":"//; s/","port"//' >boards.new
    [ ! -s boards.new ] || mv boards.new boards
}

# set_address HOST[:PORT]
set_address() {
    address=${1#*://} cause=
    address=${address%%/*}
    case $address in '' | *[!A-Za-z0-9.:-]*) echo 'Give the address of the ring, for example: run address 192.168.1.20' && exit 2 ;; esac
    probe "$address" || { [ "$address" = "${address%:*}" ] && address=$address:38400 && probe "$address"; } ||
        { printf '%s Nothing was changed.\n' "${cause:-The ring was not found at $1.}" && exit 1; }
    { echo "$address"; grep -vxF "$address" addresses || :; } >addresses.new
    mv addresses.new addresses && echo "$host" >host
    echo "The backup now looks for the ring at $address first."
}

# set_cron [MINUTE]: without a minute, it removes the job's line.
set_cron() {
    { crontab -l 2>/dev/null | grep -avF "$run" || :; [ $# = 0 ] || echo "$1 * * * * \"\$HOME/$run\""; } >crontab.txt
    crontab - <crontab.txt
}

# Installs the schedule, and proves it: succeeds only if the scheduler then starts the job.
schedule() {
    rm -f started
    if [ "$system" = mac ]; then
        mkdir -p "${plist%/*}"
        cat >"$plist" <<END
<?xml version="1.0"?><plist version="1.0"><dict><key>Label</key><string>$job</string>
<key>ProgramArguments</key><array><string>/bin/sh</string><string>-c</string><string>"\$HOME/$run"</string></array>
<key>StartCalendarInterval</key><dict><key>Minute</key><integer>17</integer></dict></dict></plist>
END
        launchctl enable "gui/$(id -u)/$job"
        launchctl print "gui/$(id -u)/$job" >/dev/null 2>&1 || launchctl bootstrap "gui/$(id -u)" "$plist"
        launchctl kickstart "gui/$(id -u)/$job" && wait_for_start
    elif systemctl --user show-environment >/dev/null 2>&1; then
        mkdir -p "${unit%/*}" "${login%/*}"
        printf '%s\n' '[Service]' Type=oneshot Nice=10 "ExecStart=/bin/sh \"%h/$run\"" >"$unit.service"
        printf '%s\n' '[Timer]' OnCalendar=hourly '[Install]' WantedBy=timers.target >"$unit.timer"
        # Lingering starts systemd before an encrypted home folder is open. Not every kind can be detected.
        printf '%s\n' '[Desktop Entry]' Type=Application "Name=$job" "Exec=sh -c \"systemctl --user daemon-reload; systemctl --user start $job.timer\"" >"$login"
        linger=enable
        if { stat -fc %T ~/; lsattr -dl ~/ | sed 's/.* Encrypted.*/ecryptfs/'; } 2>&1 | grep -qE '^(ecryptfs|fuse)' || [ -e ~/.identity ]; then linger=disable; fi
        { loginctl --no-ask-password $linger-linger && [ $linger = enable ]; } || echo 'Backups run only while you are logged in.'
        systemctl --user daemon-reload && systemctl --user enable --now "$job.timer" &&
            systemctl --user start --no-block "$job.service" && wait_for_start
    elif command -v crontab >/dev/null; then
        echo 'Waiting up to a minute for cron ...'
        set_cron '*' && wait_for_start && set_cron 17
    fi </dev/null 9>&-
    [ -e started ]
}

wait_for_start() {
    for _ in $(seq $((patience_s * 3 / 2))); do [ -e started ] || sleep 1; done
}

unschedule() {
    if [ -e "$plist" ]; then launchctl bootout "gui/$(id -u)/$job" || :; fi
    if [ -e "$unit.timer" ]; then systemctl --user disable --now "$job.timer" || :; fi
    if crontab -l 2>/dev/null | grep -qF "$run"; then set_cron; fi
    rm -f "$plist" "$unit.timer" "$unit.service" "$login" started
    echo "The daily backup is off. The ring keeps its files, and their password stays in $PWD/password"
}

# After three days without a good backup, tells the user once a day. The ring may be unable to.
# shellcheck disable=SC2317,SC2329 # A trap calls it.
notify() {
    since_s=$(number good_s)
    [ "$since_s" != 0 ] || since_s=$(number set_up_s)
    days=$((($(date +%s) - since_s) / 86400))
    if [ "${days#-}" -lt 3 ] || grep -qsx "$(date +%F)" notified; then return; fi
    title="No good backup for $days days" text=$(cat cause)
    [ "$days" -gt 0 ] || title='No good backup'
    # cron does not know the user's session.
    export DBUS_SESSION_BUS_ADDRESS="${DBUS_SESSION_BUS_ADDRESS:-unix:path=/run/user/$(id -u)/bus}"
    if [ "$system" = mac ]; then
        osascript -e 'on run argv' -e 'display notification (item 2 of argv) with title (item 1 of argv)' -e 'end run' "$title" "$text"
    else
        notify-send -a roundel -u critical "$title" "$text" ||
            gdbus call -e -d org.freedesktop.Notifications -o /org/freedesktop/Notifications -m org.freedesktop.Notifications.Notify \
                roundel 0 '' "$title" "$text" '[]' '{}' 0
    fi >/dev/null 2>&1 && date +%F >notified
}

# finish STATE MESSAGE
finish() {
    printf '%s\n' "$2" | tee cause
    {
        printf '%s\n' "state=$1" job=4 "computer=$(cat computer)" "key=$(sed -n 's/^user = \(.*\):.*/\1/p' login)" "system=$(uname)" "home=${HOME%/}"
        for name in good_s verified_s files bytes locked closed; do echo "$name=$(number $name)"; done
        echo "snapshot=$(grep -s . snapshot)"
        echo "links=$(grep -c . links)"
        sed 's/^/missing=/' missing
        sed 's/^/folder=/' chosen followed
    } | head -c 4000 >report
    signed roundel-report.txt report -X PUT -H 'Content-Type: text/plain' --data-binary @report >/dev/null ||
        { echo 'The ring did not take the report.'; rm -f last; }
    [ "$1" = good ]
    exit
}

agrees() {
    [ "$mode" = repair ] && printf '%s [y/N] ' "$1" && read -r answer && echo "$answer" | grep -qixE ' *y(es)? *'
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
            (cd -P "$sub" && has_file && pwd) >>followed || printf 'The link leads to no files: %s\n' "$sub" >>unplugged
            continue
        fi
        real=$(cd -P "$sub" 2>/dev/null && pwd) || continue
        case $real in "$1"/*) ;; *) grep -qxF "$real" roots followed || printf 'NOT in the backup, because it is a link: %s\n' "$sub" ;; esac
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

# Prints the paths in `folders`, whichever editor has saved it.
read_folders() {
    LC_ALL=C sed "s/^$(printf '\357\273\277')//; s/$(printf '\r')\$//" folders 2>/dev/null | grep -a . | while IFS= read -r it; do
        [ -d "$it" ] || it=$(printf '%s\n' "$it" | LC_ALL=C sed 's/^[[:space:]"]*//; s/[[:space:]"]*$//; s/^[$]HOME/~/')
        case $it in '' | '#'*) continue ;; /*) ;; \~ | \~/*) it=$HOME${it#?} ;; *) it=$HOME/$it ;; esac
        printf '%s\n' "$it"
    done | awk '!seen[$0]++'
}

# Writes the folders to back up to `found`, and those within them that cannot be opened to `denied`.
list_folders() {
    read_folders >chosen && : >missing
    [ -s chosen ] || { echo >>folders && printf '%s\n' "$HOME" | tee chosen >>folders; }
    while IFS= read -r it; do
        (cd -P "$it" 2>/dev/null && has_file && pwd) || printf '%s\n' "$it" >>missing
    done <chosen >roots
    : >followed && : >unplugged
    while IFS= read -r it; do follow_links "$it"; check_hidden "$it"; done <roots >links
    cat roots followed >found
    while IFS= read -r it; do
        (cd "$it" && LC_ALL=C find . \( -name '.?*' -o -name lost+found -o -path ./Library \) -prune -o -size -1 >/dev/null) || :
    done <found 2>&1 | grep -aE '(denied|permitted)$' | sort - unplugged >denied
    grep -c . denied >closed || :
    cat links denied
}

drops_missing() {
    cat missing
    grep -avxFf missing chosen >kept && agrees 'Stop backing them up?' && cp kept chosen && mv kept folders && : >missing
}

# check [OPTION]: only restic's verdict counts as damage, and not a lost connection.
check() {
    for _ in 1 2; do
        # restic would ask for each missing pack for minutes.
        restic check "$@" 2>&1 | sed '/^pack .*does not exist/q' >checked
        grep -q 'no errors were found' checked && return
        find_ring
        restic --quiet unlock
    done
    tail -n 20 checked
    grep -qE '^pack .*does not exist|contains errors|LoadIndex returned|index is damaged' checked || finish failed 'The backup could not be checked.'
    : >damaged
    return 1
}

# is_corrupt FILE: its name is its hash, which proves the damage.
is_corrupt() {
    signed "$1" /dev/null -o pack && [ "$(sha256 <pack)" != "${1##*/}" ]
}

# restic keeps using a file with wrong bytes. A copy stays here. restic 0.17 saves the intact parts of a pack.
set_damaged_files_aside() {
    for id in $(restic --quiet list snapshots); do
        is_corrupt "snapshots/$id" || continue
        echo "Removing the damaged snapshot $id."
        mv pack "damaged-$id" && signed "snapshots/$id" /dev/null -X DELETE
    done
    restic check --read-data 2>&1 | grep -oE '(pack|want) [0-9a-f]{8}' | sed 's/.* /^/' >suspects
    [ -s suspects ] || return 0
    for id in $(restic --quiet list packs | grep -f suspects); do
        pack=data/$(printf %.2s "$id")/$id
        if ! is_corrupt "$pack" || restic repair packs "$id" 2>/dev/null; then continue; fi
        [ "${accepts_loss:-}" ] || agrees 'restic 0.17 or later saves more of a damaged backup. This one may lose earlier backups. Go on with it?' ||
            finish damaged 'The backup is DAMAGED. Install a newer restic, and repair it again.'
        accepts_loss=yes
        mv pack "damaged-$id" && signed "$pack" /dev/null -X DELETE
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
    restic repair index "$@" 2>/dev/null || restic rebuild-index "$@"
}

drop_damaged_snapshots() {
    restic repair snapshots --forget 2>/dev/null && return
    for id in $(restic --quiet list snapshots); do
        if restic --no-cache dump "$id" / 2>&1 >/dev/null | grep -q 'not found in repository'; then restic forget "$id"; fi
    done
}

# summary NAME: prints a member of restic's last message.
summary() {
    sed -n 's/.*"'"$1"'":"\{0,1\}\([0-9a-f]*\).*/\1/p' summary
}

back_up() {
    # Without this option, restic downloads every file that is only in the cloud.
    if restic backup --help | grep -q exclude-cloud-files; then set -- --exclude-cloud-files "$@"; fi
    # A chosen folder in a cache is kept. A job's own folder, once restored, would bring back an old key and state.
    echo "$caches|.config/roundel/backups" | tr '|' '\n' >excluded
    { sed 's,$,/,; s/^/!/' found | grep -aE "$in_cache" || :; pwd -P; } | LC_ALL=C sed 's/[][*\\$]/?/g' >>excluded
    restic backup --json --quiet --host "$(cat computer)" --files-from-verbatim found --exclude-caches --exclude-file excluded "$@" 2>errors |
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

# list SNAPSHOT [FOLDER]
list() {
    restic --no-lock ls --json --recursive "$@" 2>/dev/null || echo failed
}

# describe SNAPSHOT: prints its id, and its size without caches, as the lines of a report.
describe() {
    list "$1" | awk -v in_cache="$in_cache" '
        NR == 1 && match($0, /"id":"[0-9a-f]*/) { print "snapshot=" substr($0, RSTART + 6, RLENGTH - 6) }
        /"type":"file"/ && $0 !~ in_cache { files++; if (match($0, /"size":[0-9]*/)) bytes += substr($0, RSTART + 7, RLENGTH - 7) }
        END { if ($0 != "failed") printf "files=%.0f\nbytes=%.0f\n", files, bytes }'
}

# Prints the folders of the report `earlier`, with this home folder in place of the earlier one.
# The report of release 0.1.0 names no home folder, so the first path that looks like one stands for it.
earlier_folders() {
    LC_ALL=C awk '
        /^system=Windows/ { is_windows = 1 }
        is_windows { gsub(/\\/, "/") }
        sub(/^home=/, "") { home = $0; next }
        sub(/^folder=/, "") {
            if (home == "" && match($0, "^(.:)?/(home|Users)/[^/]+")) home = substr($0, 1, RLENGTH)
            if (home != "" && index($0 "/", home "/") == 1) $0 = ENVIRON["HOME"] substr($0, length(home) + 1)
            print
        }' earlier
}

# A job keeps the folders of the job before it. It compares its first backup with that job's last good one,
# which may have no report.
load_baseline() {
    signed roundel-report.txt /dev/null -o earlier || describe latest >earlier
    { grep -as . folders || :; earlier_folders; } | awk '!seen[$0]++' >folders.new && mv folders.new folders
    for name in good_s snapshot bytes files; do sed -n "s/^$name=//p" earlier >$name; done
}

# restic leaves out tagged caches and files in the cloud without an error. A chosen subfolder proves nothing for a tagged one.
judge_chosen() {
    while IFS= read -r it; do
        case $(grep -qs '^Signature: 8a477f59' "$it/CACHEDIR.TAG" || list "$(summary snapshot_id)" "$(absolute "$it")/" | grep -avE '"name":"(CACHEDIR.TAG|.DS_Store|desktop.ini)"' | grep -aEm 1 '"type":"file"|^failed') in
        '') printf '%s\n' "$it" >>missing ;;
        failed) finish failed 'The backup could not be checked.' ;;
        esac
    done <chosen
    [ -s missing ] || return 0
    echo 'NO FILE of these folders is in the backup:'
    drops_missing || finish incomplete 'The backup LACKS A FOLDER. Delete the file CACHEDIR.TAG in it or above it, or download its files from the cloud. To give it up, choose Repair.'
}

# Ends the run if the new snapshot lacks more than the owner has accepted.
judge() {
    touch denied.accepted
    if [ "$(comm -23 denied denied.accepted)" ] || [ "$(number locked)" -gt $(($(number locked.accepted) + locked_max)) ]; then
        agrees 'Leave out what cannot be read?' ||
            finish incomplete 'The backup is INCOMPLETE. Make the folders and files readable that Repair names. On macOS, give Full Disk Access to /bin/sh and /bin/bash.'
        cp denied denied.accepted && cp locked locked.accepted
    fi
    judge_chosen
    # The job before this one may have counted caches.
    if [ -s snapshot ] && [ "$(number good_s)" -lt "$(number set_up_s)" ]; then
        describe "$(cat snapshot)" | while IFS='=' read -r name value; do echo "$value" >"$name"; done
    fi
    files=$(summary total_files_processed) bytes=$(summary total_bytes_processed)
    if [ $((files * 3)) -lt $(($(number files) * 2)) ] || [ $((bytes * 3)) -lt $(($(number bytes) * 2)) ]; then
        echo "The backup has SHRUNK from $(number files) files and $(number bytes) bytes to $files and $bytes."
        agrees 'Did you remove them on purpose?' || finish shrunk 'Files are MISSING. All earlier backups are kept. Unless you removed them on purpose, get them back with Open on the web page. Then choose Repair.'
    fi
    echo "$files" >files && echo "$bytes" >bytes
    summary snapshot_id >snapshot
    date +%s >good_s
}

# absolute PATH: like the backup, it follows links. A relative path is in the home folder.
absolute() (
    case $1 in /*) it=$1 ;; \~ | \~/*) it=$HOME${1#?} ;; *) it=$HOME/$1 ;; esac
    rest=
    until cd -P "${it:-/}" 2>/dev/null; do
        [ -z "${it##*/}" ] || rest=/${it##*/}$rest
        it=${it%/*}
    done
    printf '%s\n' "${PWD%/}$rest"
)

# Sets `id` to the last good snapshot, or to the last one of another `day`.
choose_snapshot() {
    restic --no-lock snapshots --json | grep -oE '"(time|original|id)":"[^"]*' >days || :
    if [ -n "$day" ]; then
        ids=$(awk -F'"' -v day="$day" '$2 == "time" { fits = index($4, day) == 1 } fits && $2 == "id" { print $4 }' days)
        id=$(echo "$ids" | grep "^$(grep -s . snapshot || echo none)") && day='' && return
        id=$(echo "$ids" | tail -n 1 | grep .) && return
        echo "There is no backup of $day. These days have one:" && sed -n 's/^"time":"\(.\{10\}\).*/\1/p' days | sort -u && exit 1
    fi
    # For a week, a restore that has failed is tried again. A repair may have replaced its snapshot.
    wanted=$(find retry -mtime -7 -exec cat {} \; 2>/dev/null | grep . || grep -s . snapshot || echo none)
    id=$(awk -F'"' -v wanted="$wanted" '$2 != "time" && index($4, wanted) == 1 { found = 1 } found && $2 == "id" { print $4; exit }' days | grep .) ||
        { id=latest && echo 'The last good backup was not found, so you get the newest. It may LACK FILES.'; }
}

# Sets `roots` to the folders that the snapshot holds, and `root` if that is only one. On another computer it had another path.
find_root() {
    root=$(./restic --no-lock ls "$id" /none 2>/dev/null | LC_ALL=C sed -nE '1{s/\] (filtered by|at) .*//; s/^snapshot [0-9a-f]* of \[//p;}')
    roots=$root
    case $root in *' /'*) root= ;; esac
    case $folder/ in "$root"/*) return ;; esac
    case $root in "$folder"/*) return ;; esac
    below_home=${folder#"$(absolute .)"}
    case $folder in "$(absolute .)"/*) ;; *) return ;; esac
    case $below_home/ in "/${root##*/}"/*) folder=${root%/*}$below_home ;; *) folder=$root$below_home ;; esac
}

# A full disk would also stop the backups. So a tenth of it, or a gigabyte, must stay free.
check_room() {
    needed_kb=$({ ./restic --no-lock ls --json --recursive "$id" "${folder:-/}" 2>/dev/null || echo '"path":'; } |
        awk '/"path":/ { kb += 4; if (match($0, /"size":[0-9]*/)) kb += substr($0, RSTART + 7, RLENGTH - 7) / 1024 } END { printf "%.0f", kb }')
    [ "$needed_kb" != 0 ] || { printf '%s\n' "That backup has no $folder. It holds: $roots" \
        'Give a full path in it, or another day. Or search for it: choose Open under Backups on the web page.' && exit 1; }
    free_kb=$(df -Pk "$place/" | awk 'END { for (at = NF; $at !~ /%$/; at--); kept = $(at - 3) / 10; kb = $(at - 1) - (kept < 1e6 ? kept : 1e6); printf "%.0f", (kb > 0 ? kb : 0) }')
    [ "$needed_kb" -le "$free_kb" ] && return
    printf '%s\n' "NOTHING was restored. It needs $((needed_kb / 1000 + 1)) MB, and $place/ can spare $((free_kb / 1000)) MB." \
        "Restore one folder, as in: ~/$run restore Documents" "Or use another disk, as in: ~/$run restore to /media/DISK" \
        'For single files, choose Open under Backups on the web page.'
    exit 1
}

# restic fails alike for a date that it cannot set, a full disk and a damaged backup. Ends the run unless all files are there.
judge_restore() {
    grep -aE '^(ignoring error|Fatal)' restore-errors | grep -avE "$harmless|There were [0-9]+ errors" >serious || :
    if [ ! -s serious ] && grep -aqE "$harmless" restore-errors; then
        echo 'Some dates, permissions or links could not be set. The content of every file is complete.' && return
    fi
    { grep -a . serious || cat restore-errors; } | tail -n 10
    printf 'NOT ALL files are in %s, and some there may be incomplete.\n' "$target"
    if grep -aqE 'no space left|quota exceeded' restore-errors; then
        echo "The disk is full. Delete that folder now, or the daily backup fails. Then use another disk, as in: ~/$run restore to /media/DISK"
    elif grep -aqE "$damage" restore-errors; then
        : >unrestored && echo "$id" >retry
        echo 'The backup is DAMAGED. Keep that folder, choose Repair on the web page, and restore again.'
    else
        echo 'The reason is above. Restore again. If that fails too, choose Open under Backups on the web page.'
    fi
    exit 1
}

# restore [DAY] [FOLDER] [to PLACE]
restore() {
    day='' folder='' wanted=none place=$HOME
    while [ $# -gt 0 ]; do
        case $1 in
        [0-9][0-9][0-9][0-9]-[0-9][0-9]-[0-9][0-9]) day=$1 ;;
        to) shift && place=$(absolute "${1:?Give the folder to restore into.}") ;;
        *) [ -z "$folder" ] || { echo 'Give a day as in 2026-12-22, and one folder. Put a name with spaces in quotes.' && exit 2; }
            folder=$(absolute "$1") ;;
        esac
        shift
    done
    [ -d "$place/" ] || { printf 'There is no folder %s to restore into.\n' "$place" && exit 1; }
    [ -w "$place/" ] || { printf 'You may not write to %s. Give another folder.\n' "$place" && exit 1; }
    find_ring
    choose_snapshot
    find_root
    check_room
    target=$place/restored-$(date +%F-%H%M%S)
    mkdir "$target" && echo 'Signature: 8a477f597d28d172789f06886806bc55' >"$target/CACHEDIR.TAG"
    [ -z "$folder" ] || set -- --include "$(printf '%s\n' "$folder" | LC_ALL=C sed 's/[][*?\\]/\\&/g')"
    ./restic --no-lock restore "$id" --target "$target" "$@" 2>restore-errors || judge_restore
    printf 'Your files are in %s\n' "$target${folder:-$root}"
    if grep -qsxF "$wanted" retry; then
        echo 'This is the backup that had failed. If you gave up files, they are EMPTY OR INCOMPLETE in it, so overwrite none of yours.'
        [ -n "$folder" ] || rm retry
    fi
    printf '%s\n' "They are NOT backed up there. Move what you need, but not CACHEDIR.TAG. Then delete $target"
    [ -n "$folder" ] || echo 'A * leaves hidden files behind, such as .ssh. To copy them too, end the source in /. as in: cp -a SOURCE/. DESTINATION'
    if [ -z "$day" ] && grep -qsxE 'state=(incomplete|shrunk|damaged)' report; then
        echo 'A NEWER backup exists, which lacks files. To get files from it too, choose Open under Backups on the web page.'
    fi
}

case $mode in
address) set_address "${2:-}"; exit ;;
schedule) schedule || exit 1; exit ;;
remove) unschedule; exit ;;
scheduled) : >started ;;
restore) shift && restore "$@"; exit ;;
now | repair) ;;
*) sed -n 's/^#   //p' run && exit 2 ;;
esac
# macOS has no flock command.
exec 9>lock
flock -n 9 2>/dev/null || perl -e 'open L, ">&=9"; exit !flock L, 6' 2>/dev/null || {
    [ "$mode" = scheduled ] || { echo 'A backup is running already.' && exit 1; }
    # A run that has begun today, such as a repair, may yet succeed.
    [ -z "$(find cause -mtime +0)" ] || notify || :
    exit 0
}
if [ "$mode" = scheduled ]; then
    if grep -qsx "$(date +%F)" last; then notify || :; exit 0; fi
    exec >log 2>&1
    : >result
    trap 'echo $? >result; notify || :' EXIT
fi
echo "The last backup has not finished. See $PWD/log" >cause
# After days without a start, the computer may only have been off.
if [ "$mode" = repair ] || [ "$(find started -mtime +2 2>/dev/null)" ]; then schedule || :; fi
# A computer that has just woken up may have no network yet.
[ "$mode" != scheduled ] || (find_ring >/dev/null) || sleep "$patience_s"
find_ring
[ -e files ] || load_baseline
list_folders
if [ -s missing ]; then
    echo 'These folders are missing, empty or unreadable:'
    drops_missing || finish missing 'NO BACKUP was made, because a folder is missing. Bring it back. If it has moved, choose Add a folder on the web page, and then Repair.'
fi
restic --quiet unlock || :
if [ "$mode" = repair ] && is_damaged; then
    rebuild_index --read-all-packs
    set_damaged_files_aside
    rebuild_index
    back_up --force
else
    back_up
fi
if [ -e stalled ]; then
    echo 'The board stopped answering.'
    find_ring
    restic --quiet unlock || :
    back_up
fi
verify || :
[ ! -s summary ] || date +%F >last
[ ! -e damaged ] || [ "$mode" != repair ] || finish damaged 'The backup is still DAMAGED. Repair it again, and give up the damaged files. If that fails, keep it and set up one with a new name.'
[ ! -e damaged ] || finish damaged 'The backup is DAMAGED. Choose Repair on the web page.'
[ -s summary ] || finish failed "NO BACKUP was made: $(grep -a . errors | tail -n 1 | grep -a . || echo 'restic did not finish. The next run continues.')"
judge
# Snapshots with other folders expire with the rest. Those of an earlier computer stay.
restic --quiet forget --host "$(cat computer)" --group-by host --keep-within 7d --keep-weekly 5 --keep-monthly 12 --prune || echo 'Old backups were not removed.'
if [ "$mode" != scheduled ] && [ -z "$(find started -mtime -3 2>/dev/null)" ]; then
    rm -f last
    finish unscheduled 'The backup was made, but NO DAILY BACKUP runs. On Linux without systemd, install and start cron. Then choose Repair on the web page.'
fi
finish good "The backup is good: $files files."
