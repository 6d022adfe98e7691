#!/bin/sh
# usage: scenarios.sh SYSTEM SCENARIO, in a folder that has the file `block`. See mod.rs.
# shellcheck disable=SC2016,SC2317,SC2329 # Mocks expand their variables later, and scenarios are called by name.
set -eu
system=$1 tests=${0%/*} port=${ROUNDEL_NODE#*:}
# shellcheck source=tests/daemon/job/computer.sh
. "$tests/computer.sh"
trap '[ $? = 0 ] || tail -n 30 printed "$backup/log"' EXIT

oldest_curl_reports_and_a_blocked_one_stops_no_backup() {
    mock curl "exec python3 '$tests/old_curl.py' \"\$CURL\" \"\$@\""
    mock curl.exe 'exec curl --tls-max 1.2 "$@"'
    paste_block
    reported state=good job=4 "computer=$(uname -n)" files=1 "folder=$HOME/Documents"
    mock curl 'exit 7'
    job now
    has printed 'The backup is good'
    has printed 'did not take the report'
}

# The job of the next day fails, and notifies only once.
notice_is() {
    rm -f home/notices "$backup/last" "$backup/notified"
    job_fails
    has home/notices "No good backup for 3 days.* $1"
    job_fails
    [ "$(grep -c . home/notices)" = 1 ]
}

third_day_without_a_backup_is_shown_with_its_cause() {
    paste_block
    set_patience 2
    mock curl 'exit 7'
    unplug 127.0.0.0/8
    echo $(($(date +%s) - 71 * 3600)) >"$backup/good_s"
    rm "$backup/last"
    job_fails
    [ ! -e home/notices ]
    echo $(($(date +%s) - 73 * 3600)) >"$backup/good_s"
    notice_is 'The ring was not found'
    plug
    mock curl 'exec faketime -f +1h "$CURL" "$@"'
    notice_is 'A clock is wrong.* the ring 20[0-9-]* [0-9:]*\. '
    rm bin/curl
    key=$(sed -n 's/^user = \(.*\):.*/\1/p' "$backup/login")
    curl -fso /dev/null -H 'Content-Type: application/json' "http://$ROUNDEL_NODE/rpc" \
        -d '{"jsonrpc":"2.0","id":1,"method":"_remove_s3_key","params":{"access_key":"'"$key"'"}}'
    notice_is "The ring at .* does not know this computer's key.* else's ring.* remove"
}

repair_installs_and_proves_the_schedule() {
    paste_block
    # The computer was off for a week, and its schedule is intact.
    week_ago=$(($(date +%s) - 7 * 86400))
    echo $week_ago | tee "$backup/good_s" >"$backup/started" && touch -d "@$week_ago" "$backup/started" "$backup/cause"
    job now
    reported state=good
    rm scheduled
    echo $week_ago >"$backup/good_s"
    job repair
    [ -e scheduled ]
    [ ! -e home/notices ]
    reported state=good
    job remove
    [ ! -e scheduled ] && [ -s "$backup/password" ] && [ -z "$(find home -name 'roundel-backup-*')" ] || return
    job_fails now
    reported state=unscheduled
    job repair
    reported state=good
    touch broken
    set_patience 10
    job_fails repair
    reported state=unscheduled
}

cron_is_repaired_and_removed() {
    touch no-systemd
    echo '@daily kept' >cron.txt
    paste_block
    echo '@daily kept' >cron.txt
    job repair
    has cron.txt '^17 .*laptop/run'
    job remove
    [ "$(cat cron.txt)" = '@daily kept' ]
}

stalled_run_continues_on_another_board() {
    # The address stops answering when the second backup begins.
    mock restic 'case $* in *backup\ --json*) if rm "$COMPUTER/stall"; then nft -f "$COMPUTER/rules"; fi 2>/dev/null ;; esac; exec "$RESTIC" "$@"'
    paste_block
    set_patience 8
    unplug 127.0.0.2 && nft list table ip cable >rules && plug
    touch stall
    job now
    has printed 'stopped answering'
    has "$backup/host" 127.0.0.1
    plug
    job now
    has "$backup/host" 127.0.0.2
    # A restic that hangs although the board answers is ended too, and frees the lock.
    mock restic 'case $* in *backup\ --json*) exec sleep 600 ;; esac; exec "$RESTIC" "$@"'
    sed -i 's/^\(command_s_max=\|$commandSecondsMax = \)86400/\112/' "$backup"/run*
    rm "$backup/last"
    job_fails
    reported state=failed
}

owner_gives_the_job_a_new_address() {
    paste_block
    echo 127.0.0.1:9 | tee "$backup/addresses" "$backup/boards" >"$backup/host"
    job_fails address 127.0.0.1:10
    has printed 'not found at 127.0.0.1:10. Nothing was changed'
    job_fails address 'no address'
    [ "$(cat "$backup/addresses")" = 127.0.0.1:9 ]
    job address "https://127.0.0.3:$port/"
    [ "$(xargs <"$backup/addresses")" = "127.0.0.3:$port 127.0.0.1:9" ]
    job now
    has "$backup/host" 127.0.0.3
}

board_of_another_authority_gets_no_backup() {
    paste_block
    reported state=good
    set_patience 5
    openssl req -x509 -newkey ed25519 -nodes -subj /CN=other -keyout other.key -out "$backup/authority.crt"
    job_fails now
    has printed 'new certificate authority'
}

untidy_list_of_folders_means_the_same() {
    paste_block
    mkdir 'home/My music' && echo la >'home/My music/song'
    printf '\357\273\277%s \r\n\r\n \n# Photos\n"$HOME/Pictures"\n~/Pictures' "$HOME/My music" >"$backup/folders"
    job now
    reported files=2 "folder=$HOME/My music" "folder=$HOME/Pictures"
    paste_block
    reported files=3 "folder=$HOME/Pictures" "folder=$HOME/Documents"
    printf '# None\r\n' >"$backup/folders"
    job now
    reported state=good "folder=$HOME"
}

damaged_backup_is_repaired_and_restored() {
    head -c 200000 /dev/urandom >home/Documents/letter
    paste_block
    # Only the letter's pack has a size of six digits.
    s3 "$(s3 '?list-type=2&prefix=data' | sed 's/<Contents>/\n/g' | grep -E '<Size>[0-9]{6}<' | grep -o 'data/../[0-9a-f]*')" -X DELETE
    job_fails now
    reported state=damaged
    echo y | job repair
    reported state=good
    job restore
    cmp home/Documents/letter home/restored-*"$HOME/Documents/letter"
}

restore_takes_a_day_and_a_folder_and_is_not_backed_up() {
    mkdir 'home/Documents/a [1]*' home/Documents/'a 1'
    echo old | tee 'home/Documents/a [1]*/note' >'home/Documents/a 1/other'
    paste_block
    day=$(date +%F -d '3 days ago')
    restic_of_job backup --time "$day 12:00:00" "$HOME/Documents"
    rm -r 'home/Documents/a [1]*'
    echo new | tee home/Documents/one >home/Documents/two
    job now
    job_fails restore 2001-01-01
    has printed "^$day"
    job_fails restore 'Documents/a [1]*'
    has printed 'That backup has no'
    job restore "$day" 'Documents/a [1]*/' to Documents
    [ "$(find home/Documents/restored-* -type f ! -name CACHEDIR.TAG -exec cat {} +)" = old ]
    has printed 'Your files are in .*/Documents/restored-.*/a \[1\]\*$'
    job now
    reported state=good
    restic_of_job ls latest >listed
    has listed '/one$'
    if grep /note listed; then return 1; fi
}

restore_finds_the_folders_of_an_earlier_computer() {
    paste_block
    mkdir -p 'earlier home/Documents' && echo old >'earlier home/Documents/note'
    day=$(date +%F -d '3 days ago')
    restic_of_job backup --time "$day 12:00:00" "$PWD/earlier home"
    job restore "$day" Documents
    [ "$(cat "$(sed -n 's/^Your files are in //p' printed)/note")" = old ]
    rm -r home/restored-*
    job restore "$day"
    has printed 'Your files are in .*/restored-.*/earlier home$'
    has printed 'hidden files'
    rm -r home/restored-*
    restic_of_job backup --time "$day 13:00:00" "$PWD/earlier home/Documents"
    job restore "$day" Documents/note
    [ "$(cat "$(sed -n 's/^Your files are in //p' printed)")" = old ]
}

# continue_after LINE...: a new job, for which no folder was chosen, finds a report with these lines.
continue_after() {
    printf '%s\n' state=good files=1 "$@" >earlier
    s3 roundel-report.txt -T earlier
    rm "$backup/files" "$backup/folders"
}

new_computer_keeps_the_folders_of_the_earlier_one() {
    sed -i "s/\(^folder=\| -folder \)'Documents'/\1''/" block
    paste_block
    reported "home=$HOME" "folder=$HOME"
    # The report also has a subfolder that has moved behind a link.
    mv home/Pictures 'disk é' && ln -s "$PWD/disk é" home/Pictures
    job now
    reported state=good "folder=$PWD/disk é"
    rm home/Pictures && cp -r 'disk é' home/Pictures
    continue_after home=/old/anna folder=/old/anna/Documents "folder=$PWD/disk é"
    paste_block
    reported state=good files=2 "folder=$HOME/Documents" "folder=$PWD/disk é"
    job_fails restore Pictures
    has printed "has no .*Pictures. It holds: .*disk"
    continue_after system=Windows 'folder=C:\Users\Anna\Pictures' 'folder=C:\Users\Annabel'
    job_fails now
    reported state=missing "folder=$HOME/Pictures" 'missing=.*Annabel'
    echo y | job repair
    reported state=good files=1
    # A day's last backup is not restored if it has been found to lack files.
    rm home/Pictures/photo && : >home/Pictures/empty
    job_fails now
    job restore "$(date +%F)" Pictures
    [ "$(cat home/restored-*"$HOME/Pictures/photo")" = beach ]
    has printed 'A NEWER backup exists'
}

restore_checks_the_room_and_judges_errors_by_their_text() {
    head -c 3000000 /dev/urandom >home/Documents/film
    mock restic '"$RESTIC" "$@" || exit; case $* in *--target*) ! grep -s . "$COMPUTER/said" >&2 ;; esac'
    paste_block
    mkdir small && mount -t tmpfs -o size=3100k none small
    job_fails restore to "$PWD/small"
    has printed 'NOTHING was restored. It needs [34] MB'
    [ -z "$(ls small)" ]
    job restore Documents/letter to "$PWD/small"
    # restic_says ERROR: restic restores everything, and then fails with this text.
    restic_says() {
        printf '%s\n' "ignoring error for $1" 'Fatal: There were 1 errors' >said
        rm -rf home/restored-*
    }
    restic_says '\C\Users: failed to restore timestamp of "C:\\Users\\me\\restored\\C\\Users": Access is denied.'
    job restore
    has printed 'content of every file is complete'
    restic_says '/chmod: write /x/chmod: no space left on device'
    job_fails restore
    has printed 'The disk is full'
    restic_says '/film: read tcp: connection reset by peer'
    job_fails restore
    has printed 'Restore again'
    restic_says '/film: ciphertext verification failed'
    job_fails restore
    has printed 'DAMAGED.*choose Repair'
}

cloud_files_are_left_out_where_restic_can() {
    mock restic 'case $* in *--help) echo --exclude-cloud-files; exit ;; esac
        for it; do shift; if [ "$it" = --exclude-cloud-files ]; then touch ~/excluded; else set -- "$@" "$it"; fi; done
        exec "$RESTIC" "$@"'
    paste_block
    has printed 'cloud are NOT backed up'
    [ -e home/excluded ]
}

own_folder_is_left_out_and_yes_is_an_answer() {
    paste_block
    printf '%s\n' "${backup%/roundel/*}" "$HOME/Documents" "$HOME/Gone" >"$backup/folders"
    echo kept >"${backup%/roundel/*}/settings"
    job_fails now
    echo Yes | job repair
    restic_of_job ls latest >listed
    has listed /settings
    if grep /backups/laptop listed; then return 1; fi
}

chosen_folder_is_backed_up_or_refused() {
    kept='.cache/my [1] $models'
    mkdir -p "home/$kept" && seq 1000 >"home/$kept/weights" && echo b >home/.cache/junk
    # The list changes while restic runs.
    mock restic 'case $* in *backup\ --json*) cat "$COMPUTER/late" >>folders 2>/dev/null ;; esac; exec "$RESTIC" "$@"'
    paste_block
    printf '%s\n' "$HOME" "$kept" >"$backup/folders"
    echo Late >late
    job now
    rm late
    reported state=good "folder=$HOME/.cache/my .*"
    if grep Late report; then return 1; fi
    restic_of_job ls latest >listed
    has listed /weights
    if grep /junk listed; then return 1; fi
    job restore Pictures
    restored=$(echo "$HOME"/restored-*)
    printf '%s\n' "$HOME" "$kept" "$restored" >"$backup/folders"
    job_fails now
    has printed "^$restored"
    has printed 'LACKS A FOLDER.*CACHEDIR.TAG'
    reported state=incomplete "missing=$restored"
    "$ROUNDEL" status >shown || :
    has shown 'A folder is left out'
    # A chosen folder within it does not hide that.
    printf '%s\n' "$HOME" "$kept" "$restored" "$restored$HOME/Pictures" >"$backup/folders"
    job_fails now
    reported state=incomplete "missing=$restored"
    printf '%s\n' "$HOME" "$kept" "$restored" >"$backup/folders"
    echo y | job repair
    reported state=good
    if grep restored- report "$backup/folders"; then return 1; fi
    rm "$restored/CACHEDIR.TAG" && echo "$restored" >>"$backup/folders"
    job now
    restic_of_job ls latest >listed
    has listed "^$restored/.*/photo"
}

caches_and_trash_are_left_out_and_not_missed() {
    set -- Library/Caches/Google .Trash .local/share/Trash/files .var/app/org.gimp.GIMP/cache
    if [ "$system" = windows ]; then
        set -- 'AppData/Local/Google/Chrome/User Data/Default/Cache' AppData/Local/Temp '$RECYCLE.BIN/S-1'
    fi
    for folder; do mkdir -p "home/$folder" && head -c 100000 /dev/urandom >"home/$folder/junk"; done
    for folder in Library/Mail AppData/Local/Microsoft/Outlook; do mkdir -p home/$folder && echo a >home/$folder/mail; done
    sed -i "s/\(^folder=\| -folder \)'Documents'/\1''/" block
    paste_block
    restic_of_job ls latest >listed
    [ "$(grep -c '/mail$' listed)" = 2 ]
    if grep /junk listed; then return 1; fi
    # The job of 0.2.0 has counted the caches.
    restic_of_job backup --json --quiet --exclude .config --exclude .cache "$HOME" >counted
    jq -r 'select(.snapshot_id) | .snapshot_id' counted >"$backup/snapshot"
    jq -r 'select(.snapshot_id) | .total_bytes_processed' counted >"$backup/bytes"
    echo $(($(date +%s) - 3600)) >"$backup/good_s"
    paste_block
    for folder; do rm "home/$folder/junk"; done
    job now
    reported state=good
}

damaged_snapshot_is_removed() {
    paste_block
    damaged=$(restic_of_job --quiet list snapshots)
    job now
    intact=$(cat "$backup/snapshot")
    head -c 300 /dev/urandom >noise && s3 "snapshots/$damaged" -T noise
    job_fails now
    reported state=damaged
    job repair </dev/null
    reported state=good
    cmp noise "$backup/damaged-$damaged"
    restic_of_job --quiet list snapshots >listed
    has listed "^$intact"
    if grep "$damaged" listed; then return 1; fi
}

# days_of HOST: prints the number of its snapshots.
days_of() {
    restic_of_job snapshots --json --host "$1" | jq length
}

computer_keeps_its_name_and_prunes_only_its_own_days() {
    hostname laptop
    paste_block
    hostname dhcp-17
    job now
    has "$backup/computer" '^laptop$'
    paste_block
    reported computer=laptop
    [ "$(days_of laptop) $(days_of dhcp-17)" = '3 0' ]
    # Its own next run would keep only one of these days. A new computer of the same name takes over.
    for hour in 10 11 12; do restic_of_job backup --host laptop --time "$(date +%F -d '40 days ago') $hour:00:00" "$HOME/Documents"; done
    hostname laptop
    find "$backup" -type f ! -name password -delete
    paste_block
    reported state=good 'computer=laptop-20.*'
    [ "$(days_of laptop)" = 6 ]
}

timer_runs_after_a_reboot_with_an_encrypted_home() {
    mock loginctl 'echo "$2" >"$COMPUTER/linger"'
    paste_block
    has linger enable-linger
    # After the reboot, a lingering systemd has not read the timer. Then the desktop starts.
    mock systemctl 'cd "$COMPUTER"; case $2 in daemon-reload) touch read ;; start) [ -e read ] && echo "$3" >active && start-job ;; esac'
    eval "$(sed -n 's/^Exec=//p' home/.config/autostart/*.desktop)"
    has active '^roundel-backup-laptop.timer$'
    for kind in 'stat ecryptfs' 'stat fuseblk' 'lsattr /home/anna Encrypted, Extents' homed; do
        if [ "$kind" = homed ]; then touch home/.identity; else mock "${kind%% *}" "echo ${kind#* }"; fi
        rm linger
        job schedule
        has linger disable-linger
        has printed 'only while you are logged in'
        rm -f "bin/${kind%% *}"
    done
}

# An earlier job uploads its report without a hash, and lacks some files until the block is pasted again.
job_of_an_earlier_release_still_reports() {
    paste_block
    printf 'state=good\nfiles=1\n' >earlier
    s3 roundel-report.txt -T earlier
    s3 roundel-report.txt | cmp earlier
    echo 'header = x-amz-content-sha256:UNSIGNED-PAYLOAD' >>"$backup/login"
    (cd "$backup" && rm system started set_up_s cause chosen computer)
    paste_block
    reported state=good job=4 "computer=$(uname -n)"
}

job_follows_winget_and_onedrive() {
    package=$LOCALAPPDATA/Microsoft/WinGet/Packages/restic.restic_Microsoft.Winget.Source_8wekyb3d8bbwe
    mkdir -p "$package" home/OneDrive/Dokumente home/.config
    ln -s "$RESTIC" "$package/restic_0.18.0_windows_amd64.exe"
    mkdir programs
    (IFS=: && for folder in $PATH; do cp -sn "$folder"/* programs 2>/dev/null || :; done)
    mock pwsh "exec '$(command -v pwsh)' \"\$@\""
    rm programs/restic
    PATH=$PWD/bin:$PWD/programs
    hash -r
    echo 'XDG_DOCUMENTS_DIR="$HOME/OneDrive/Dokumente"' >home/.config/user-dirs.dirs
    mv home/Documents/letter home/OneDrive/Dokumente
    paste_block
    reported state=good files=1
    mv "$package"/restic_* "$package/restic_0.19.0_windows_amd64.exe"
    echo old >home/Documents/leftover
    job now
    reported state=good files=2
}

"$2"
