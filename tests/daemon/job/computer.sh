# A computer in the current folder: its home, and mocks of its scheduler and desktop in `bin`.
# The file `scheduled` exists while the job is scheduled, and `broken` keeps the scheduler from starting it.
# shellcheck shell=sh disable=SC2016 # The mocks expand their variables when they run.
: "${system:?}" "${tests:?}"
export COMPUTER="$PWD" HOME="$PWD/home" LOCALAPPDATA="$PWD/local" PSModulePath="$PWD/modules"
unset XDG_CONFIG_HOME XDG_CACHE_HOME
RESTIC=$(command -v restic) CURL=$(command -v curl)
export PATH="$PWD/bin:$PATH:$tests/../../../target/pwsh/bin"
mkdir -p bin home/Documents home/Pictures
echo Dear >home/Documents/letter
echo beach >home/Pictures/photo
backup=$HOME/.config/roundel/backups/laptop
# The board also answers at the other loopback addresses.
nft 'add table ip alias; add chain ip alias out { type nat hook output priority -100; }; add rule ip alias out ip daddr 127.0.0.0/8 dnat to 127.0.0.1'

# mock PROGRAM SCRIPT
mock() {
    printf '%s\n' '#!/bin/sh' "COMPUTER='$PWD' CURL='$CURL' RESTIC='$RESTIC'" "$2" >"bin/$1"
    chmod +x "bin/$1"
}

mock start-job '[ -e "$COMPUTER/broken" ] || env -i HOME="$HOME" PATH="$PATH" ~/.config/roundel/backups/laptop/run >/dev/null 2>&1 &'
mock systemctl 'cd "$COMPUTER"; case $2 in enable) touch scheduled ;; disable) rm scheduled ;; start) start-job ;; *) [ ! -e no-systemd ] ;; esac'
mock launchctl 'cd "$COMPUTER"; case $1 in bootstrap) touch scheduled ;; bootout) rm scheduled ;; kickstart) start-job ;; print) [ -e scheduled ] ;; esac'
mock crontab 'cd "$COMPUTER"; [ "$1" = -l ] && exec cat cron.txt; cat >cron.txt; if grep -q "^[*]" cron.txt; then start-job; fi'
mock loginctl :
for program in notify-send gdbus osascript msg.exe; do mock $program 'echo "$*" >>~/notices'; done

if [ "$system" = windows ]; then
    command -v pwsh >/dev/null || { echo 'This test needs PowerShell 7. Put pwsh on PATH, or run .ci/lint, which installs it in target/pwsh.' && exit 1; }
    export DOTNET_ROOT="${DOTNET_ROOT:-$tests/../../../target/pwsh/lib/dotnet}" DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1 POWERSHELL_TELEMETRY_OPTOUT=1
    backup=$LOCALAPPDATA/roundel/backups/laptop
    # The curl of Windows 10 has no TLS 1.3.
    mock curl.exe 'exec curl "$@" --tls-max 1.2'
    mock start-job '[ -e "$COMPUTER/broken" ] || pwsh -NoProfile -File "$LOCALAPPDATA/roundel/backups/laptop/run.ps1" </dev/null >/dev/null 2>&1 &'
    mkdir -p modules/ScheduledTasks
    cat >modules/ScheduledTasks/ScheduledTasks.psm1 <<'END'
function New-ScheduledTaskAction {}
function New-ScheduledTaskTrigger {}
function New-ScheduledTaskSettingsSet {}
function Register-ScheduledTask { touch "$env:COMPUTER/scheduled" }
function Get-ScheduledTask { Get-Item "$env:COMPUTER/scheduled" -ErrorAction Ignore }
function Unregister-ScheduledTask { $input | Remove-Item }
function Start-ScheduledTask { start-job.exe }
function Set-ExecutionPolicy {}
END
    mv bin/start-job bin/start-job.exe
fi

paste_block() {
    if [ "$system" = windows ]; then
        { echo 'Import-Module ScheduledTasks' && cat block; } >block.ps1
        pwsh -NoProfile -File block.ps1
    else
        sh <block
    fi >printed 2>&1 || :
    has printed 'These folders are backed up'
}

# job [MODE...]: runs the job, and writes its output to `printed`.
job() {
    if [ "$system" = windows ]; then pwsh -NoProfile -File "$backup/run.ps1" "$@"; else "$backup/run" "$@"; fi >printed 2>&1
}

# restic_of_job ARGUMENT...
restic_of_job() {
    if [ "$system" = windows ]; then pwsh -NoProfile -File "$backup/restic.ps1" "$@"; else "$backup/restic" "$@"; fi
}

# job_fails [MODE...]
job_fails() {
    if job "$@"; then cat printed && return 1; fi
}

# set_patience SECONDS: shortens the job's waits.
set_patience() {
    sed -i "s/^\(patience_s=\|\$patience = \)60/\1$1/" "$backup"/run*
}

# has FILE PATTERN
has() {
    grep -aq -- "$2" "$1" || { echo "$1 lacks '$2':" && cat "$1" && return 1; }
}

# reported LINE...: the report in the ring has these lines.
reported() {
    s3 roundel-report.txt >report
    for line; do has report "^$line\$"; done
}

# s3 FILE [OPTION...]
s3() {
    url=https://$ROUNDEL_NODE/laptop/$1 && shift
    "$CURL" -fsK "$backup/login" --cacert "$backup/authority.crt" -H x-amz-content-sha256:UNSIGNED-PAYLOAD "$@" "$url"
}

# unplug ADDRESSES: drops all packets to them, until `plug`.
unplug() {
    nft "add table ip cable; add chain ip cable out { type filter hook output priority -200; }; add rule ip cable out ip daddr $1 drop"
}

plug() {
    nft delete table ip cable
}
