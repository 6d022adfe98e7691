# Sets up the daily backup on Linux or macOS. Running it again is harmless. The web page puts these
# variables before it, and a function `job` that prints job.sh.
# shellcheck shell=sh
: "${system:?}" "${bucket:?}" "${folder?}" "${exists?}" "${access_key:?}" "${secret_key:?}" "${addresses:?}" "${authority:?}"
set -eu
umask 077
directory=.config/roundel/backups/$bucket

fail() {
    echo "$1"
    exit 1
}

remind() {
    printf '\n%s\n%s\n\n' 'Write this password on the recovery sheet. Without it, nobody can restore the backup:' "$(cat password)"
}

# The computer generates the password, so that neither the ring nor the page has it.
open_repository() {
    ./restic.new --no-lock cat config >/dev/null 2>opened && return
    if [ -z "$exists" ]; then
        [ -s password ] || od -An -N12 -tx2 /dev/urandom | xargs | tr ' ' - >password
        ./restic.new init || fail 'No backup was made, for the reason above. Each computer needs a block of its own from the page.'
        rm -f damaged bytes snapshot good_s verified_s && echo 0 >files
        return
    fi
    if [ -s password ]; then grep 'wrong password' opened || fail "$(cat opened)"; fi
    printf 'This backup exists already. Restore its files first, or press Ctrl-C and choose Another one on the page. To continue it, type its password: '
    head -n 1 </dev/tty >typed
    ./restic.new --password-file typed --no-lock cat config >/dev/null
    cat password >>earlier-passwords 2>/dev/null || :
    mv typed password
}

cd
restic version | grep -Ev '^restic 0\.([0-9]|1[0-2])\.' || fail 'Install restic 0.13 or later, and paste this again.'
curl --aws-sigv4 aws --version >/dev/null || fail 'Install curl 7.75 or later, and paste this again.'
case $folder in /*) chosen=$folder ;; *) chosen=./$folder ;; esac
chosen=$(cd "$chosen" && [ "$(find . -type f ! -name .DS_Store ! -name desktop.ini -print -quit)" ] && pwd) ||
    fail 'That folder is empty or cannot be opened. Choose Back up this computer again, and correct it.'
program=$(command -v restic)
mkdir -p "$directory"
cd "./$directory"
(flock -n 9 || perl -e 'open L, ">&=9"; exit !flock L, 6') 9>lock 2>/dev/null || fail 'A backup is running. Paste this again when it has ended.'
printf '%s\n' "${program%/*}" >path
echo "$addresses" | tr ' ' '\n' >addresses
printf '%s\n' "$authority" >authority.crt
# restic may not resolve a name that curl does.
{ curl -q -4s --cacert authority.crt --noproxy '*' -m 20 -o /dev/null -w '%{remote_ip}:%{remote_port}' "https://${addresses%% *}/healthz" | grep '^[0-9]' || head -n 1 addresses; } >host
{
    printf '%s\n' '#!/bin/sh' "bucket='$bucket'" "export AWS_ACCESS_KEY_ID='$access_key' AWS_SECRET_ACCESS_KEY='$secret_key'"
    cat <<'END'
unset RESTIC_PASSWORD_COMMAND RESTIC_REPOSITORY_FILE AWS_SESSION_TOKEN
export RESTIC_REPOSITORY="s3:https://${ROUNDEL_HOST:-$(cat "${0%/*}/host")}/$bucket" RESTIC_PASSWORD_FILE="${0%/*}/password"
PATH=$(cat "${0%/*}/path"):$PATH:/usr/local/bin
exec restic --cacert "${0%/*}/authority.crt" "$@"
END
} >restic.new
job >run.new
chmod +x restic.new run.new
open_repository
# The host name may follow the network. A new computer must not prune an earlier one of the same name.
if [ ! -s computer ]; then
    name=$(uname -n)
    [ -e run ] || ./restic.new --no-lock snapshots --json --host "$name" | grep -qxE '\[]|null' || name=$name-$(date +%F-%H%M%S)
    echo "$name" >computer
fi
if [ -n "$folder" ]; then
    # An editor may have left the last line without its newline.
    { grep -as . folders || :; grep -qsxF "$chosen" folders || printf '%s\n' "$chosen"; } >folders.new
    mv folders.new folders
fi
printf '%s\n' "user = $access_key:$secret_key" 'aws-sigv4 = aws:amz:roundel:s3' >login
echo "$system" >system
date +%s >set_up_s
mv restic.new restic
mv run.new run
remind
rm -f last result
if [ "$system" = mac ]; then
    echo 'If macOS asks whether to allow access to the local network, allow it.'
    restic backup --help | grep -q exclude-cloud-files || echo 'This restic downloads files that are only in iCloud. restic 0.19 leaves them out.'
fi
# The first run comes from the scheduler, which proves the schedule and its permissions.
if ! ./run schedule; then
    ./run now || :
    remind
    fail 'NO DAILY BACKUP is set up: the scheduler did not start it. On Linux, install and start cron, and paste this again.'
fi
echo 'The first backup is running. You may close this window.'
until [ -s result ]; do sleep 1; done
cat log
if grep -qx 0 result; then echo 'These folders are backed up, now and every day:' && cat found; fi
if restic backup --help | grep -q exclude-cloud-files; then echo 'Files that are only in the cloud are NOT backed up.'; fi
remind
grep -qx 0 result
