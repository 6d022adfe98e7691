// The blocks of shell code that set up a daily backup with restic. Pasting one again is harmless.
//
// The computer generates the repository's password, so that neither the ring nor this page has it. The
// schedule starts `run` several times a day, because a laptop is often asleep or away. It backs up once.
// If a folder is missing or empty, it writes nothing. The ring then reports the backup as overdue, and no
// snapshot without those files displaces the good ones.

/**
 * @typedef {object} Plan
 * @property {string} system `linux`, `mac` or `windows`.
 * @property {string} bucket Its characters need no quoting.
 * @property {string} folder One line as the user typed it: an absolute path, or one below the home folder.
 * If it is empty, an existing backup keeps its folders, and a new one gets the home folder.
 * @property {Record<string, string>} variables restic's environment.
 * @property {boolean} exists Whether the bucket has a repository already.
 */

const FORGET = 'forget --keep-within 7d --keep-weekly 5 --keep-monthly 12 --prune';
const HAS_FILE = '[ "$(find . -type f ! -name .DS_Store ! -name desktop.ini -exec test -r {} \\; -print -quit)" ]';
const NO_RESTIC = 'Install restic 0.13 or later, and paste this again.';
const NO_FOLDER = 'That folder is empty or cannot be opened. Choose Back up this computer again, and correct it.';
const ASK = 'This backup exists already. Restore its files first, or press Ctrl-C and choose another name. To continue it, type its password';
const NOT_CREATED = 'No backup was made, for the reason above. Each computer needs a block of its own from the page.';
const MISSING = 'NO BACKUP was made, because this folder is missing, empty or unreadable:';
const REMEDY = 'Bring it back, or delete its line in';
const LINK = 'NOT in the backup, because it is a link. To include it, repeat these steps with this folder:';
const WRITE_DOWN = 'Write this password on the recovery sheet. Without it, nobody can restore the backup:';
const INCOMPLETE = 'The files named above cannot be read, and are not in the backup.';
const DONE = 'These folders are backed up, now and every day:';

/** @param {string} text */
const shQuoted = (text) => `'${text.replaceAll("'", "'\\''")}'`;
/** @param {string} text PowerShell also ends a string at a typographic quote. */
const psQuoted = (text) => `'${text.replace(/['‘’‚‛]/g, '$&$&')}'`;

/**
 * Returns the lines that set environment variables.
 * @param {string} system
 * @param {Record<string, string>} variables
 */
export const assignments = (system, variables) => Object.entries(variables)
  .map(([name, value]) => (system === 'windows' ? `$env:${name} = ${psQuoted(value)}` : `export ${name}=${shQuoted(value)}`));

/** @param {Plan} plan */
export function blockOf(plan) {
  const folder = plan.folder.replace(/^(~|\$HOME)(?=[/\\]|$)/, '.');
  return `${(plan.system === 'windows' ? powerShell : posixShell)({ ...plan, folder }).join('\n')}\n`;
}

/** @param {Plan} plan */
function posixShell({ system, bucket, folder, variables, exists }) {
  const [directory, job] = [`.config/roundel/backups/${bucket}`, `roundel-backup-${bucket}`];
  // Many shells keep a command that begins with a space out of their history.
  return [" sh <<'ROUNDEL'", '{',
    'set -eu; umask 077; cd',
    `restic --insecure-tls version || { echo '${NO_RESTIC}'; exit 1; }`,
    `folder=$(cd ${shQuoted(folder.replace(/^(?!\/)/, './'))} && ${HAS_FILE} && pwd) || { echo '${NO_FOLDER}'; exit 1; }`,
    `program=$(command -v restic); mkdir -p ${directory}; cd ./${directory}`,
    'printf \'%s\\n\' "${program%/*}" >path',
    `${folder ? 'grep -qsxF "$folder" folders' : '[ -s folders ]'} || printf '%s\\n' "$folder" >>folders`,
    "cat >restic.new <<'END'", '#!/bin/sh',
    'unset RESTIC_PASSWORD_COMMAND RESTIC_REPOSITORY_FILE AWS_SESSION_TOKEN',
    ...assignments(system, variables),
    'export RESTIC_PASSWORD_FILE="${0%/*}/password"',
    'PATH=$(cat "${0%/*}/path"):$PATH:/usr/local/bin; exec restic --insecure-tls "$@"', 'END',
    "cat >run.new <<'END'", ...dailyScript(system), 'END',
    'chmod +x restic.new run.new',
    'if ./restic.new --no-lock cat config >/dev/null 2>log; then :; else',
    ...(exists ? ["  if [ -s password ]; then grep 'wrong password' log || { cat log; exit 1; }; fi",
      `  printf '${ASK}: '; head -n 1 </dev/tty >typed`,
      '  ./restic.new --password-file typed --no-lock cat config >/dev/null',
      '  cat password >>earlier-passwords 2>/dev/null || :; mv typed password']
      : ['  [ -s password ] || od -An -N12 -tx2 /dev/urandom | xargs | tr " " - >password', `  ./restic.new init || { echo '${NOT_CREATED}'; exit 1; }`]),
    'fi',
    'mv restic.new restic; mv run.new run',
    `remind() { echo; echo '${WRITE_DOWN}'; cat password; echo; }; remind`,
    ...(system === 'mac' ? launchAgent : linuxTimer)(job, `${directory}/run`),
    `./run now; echo '${DONE}'; cat found links; remind`,
    '} </dev/null', 'ROUNDEL'];
}

/** @param {string} system */
const dailyScript = (system) => ['#!/bin/sh',
  'set -eu; cd "${0%/*}"',
  ...(system === 'linux' ? ['exec 9>lock; flock -n 9 || { echo A backup is running already.; exit 1; }'] : []),
  'if [ $# = 0 ]; then grep -qsx "$(date +%F)" last && exit; exec >log 2>&1; fi',
  `stop() { printf '%s\\n' '${MISSING}' "$1" "$2" >&2; exit 1; }`,
  'grep -a . folders | while IFS= read -r it; do',
  `  (cd -P "$it" && ${HAS_FILE} && pwd) || stop "$it" "${REMEDY} $PWD/folders"`,
  'done >roots; cp roots found',
  'while IFS= read -r it; do for sub in "$it"/*/; do',
  ...(system === 'mac' ? ['  ls "$sub" 2>&1 >/dev/null | grep -q permitted && stop "$sub" "Give Full Disk Access to Terminal and /bin/sh."'] : []),
  // A subfolder that has moved to another disk stays in the backup. Other links may lead anywhere.
  '  [ -L "${sub%/}" ] || { grep -qsxF "$sub" seen || printf \'%s\\n\' "$sub" >>seen; continue; }',
  '  real=$(cd -P "$sub" && pwd) || continue',
  '  if grep -qsxF "$sub" seen; then printf \'%s\\n\' "$real" >>found; fi',
  `  case $real in "$it"/*) ;; *) grep -qxF "$real" found || printf '%s %s\\n' '${LINK}' "$sub" ;; esac`,
  'done; done <roots >links; cat links',
  './restic unlock',
  `./restic backup --files-from-verbatim found --exclude-caches --exclude .cache || { [ $? = 3 ] || exit 1; echo '${INCOMPLETE}'; }`,
  'date +%F >last', `./restic --quiet ${FORGET}`];

/** @type {(job: string, script: string) => string[]} */
const linuxTimer = (job, script) => [
  'if systemctl --user show-environment >/dev/null 2>&1; then',
  '  units=${XDG_CONFIG_HOME:-$HOME/.config}/systemd/user; mkdir -p "$units"',
  `  printf '%s\\n' '[Service]' Type=oneshot Nice=10 'ExecStart=/bin/sh "%h/${script}"' >"$units/${job}.service"`,
  `  printf '%s\\n' '[Timer]' OnCalendar=hourly '[Install]' WantedBy=timers.target >"$units/${job}.timer"`,
  `  systemctl --user daemon-reload; systemctl --user enable --now ${job}.timer`,
  "  loginctl --no-ask-password enable-linger || echo 'Backups run only while you are logged in.'",
  "elif command -v crontab >/dev/null && grep -qsxE 'crond?' /proc/[0-9]*/comm; then",
  `  { crontab -l 2>/dev/null | grep -avF ${script} || :; echo '17 * * * * "$HOME/${script}"'; } >crontab.txt; crontab - <crontab.txt`,
  "else ./run now; remind; echo 'One backup is done, but NO DAILY BACKUP is set up. Install and start cron, and paste this again.'; exit 1",
  'fi'];

/** @type {(job: string, script: string) => string[]} */
const launchAgent = (job, script) => [
  `mkdir -p ~/Library/LaunchAgents; agent=~/Library/LaunchAgents/${job}.plist`,
  'cat >"$agent" <<\'END\'',
  `<?xml version="1.0"?><plist version="1.0"><dict><key>Label</key><string>${job}</string>`,
  `<key>ProgramArguments</key><array><string>/bin/sh</string><string>-c</string><string>"$HOME/${script}"</string></array>`,
  '<key>StartCalendarInterval</key><dict><key>Minute</key><integer>17</integer></dict></dict></plist>', 'END',
  `launchctl print "gui/$(id -u)/${job}" >/dev/null 2>&1 || launchctl bootstrap "gui/$(id -u)" "$agent"`];

/** @param {Plan} plan Works with Windows PowerShell 5.1. Only its user can read LOCALAPPDATA. */
function powerShell({ system, bucket, folder, variables, exists }) {
  return ["& { $ErrorActionPreference = 'Continue'; try {",
    `if (-not (Get-Command restic -ErrorAction Ignore)) { throw '${NO_RESTIC}' }`,
    // Explorer's "Copy as path" adds quotes, which no name on Windows can have.
    `$folder = [IO.Path]::GetFullPath([IO.Path]::Combine($HOME, ${psQuoted(folder.replaceAll('"', ''))}))`,
    `if (-not [IO.Directory]::Exists($folder) -or -not [IO.Directory]::GetFileSystemEntries($folder)) { throw '${NO_FOLDER}' }`,
    `$dir = [IO.Directory]::CreateDirectory("$env:LOCALAPPDATA/roundel/backups/${bucket}").FullName`,
    'function Save($name, $text) { [IO.File]::WriteAllText("$dir/$name", "$text`n") }',
    'function Load($name) { if ([IO.File]::Exists("$dir/$name")) { [IO.File]::ReadAllLines("$dir/$name") } }',
    folder ? 'Save folders ((@(Load folders) + $folder | Select-Object -Unique) -join "`n")' : 'if (-not (Load folders)) { Save folders $folder }',
    "Save restic.new.ps1 @'", ...assignments(system, variables),
    '$global:LASTEXITCODE = 1', 'restic --insecure-tls --password-file "$PSScriptRoot/password" @args',
    `Remove-Item ${Object.keys(variables).map((it) => `env:${it}`)}`, 'exit $LASTEXITCODE', "'@",
    "Save run.ps1 @'",
    '$restic, $last, $today = "$PSScriptRoot/restic.ps1", "$PSScriptRoot/last", (Get-Date -Format yyyy-MM-dd)',
    'if (-not $args -and (Get-Content -LiteralPath $last -ErrorAction Ignore) -eq $today) { exit }',
    'if (-not $args) { & $PSCommandPath now *>&1 | Out-File -LiteralPath "$PSScriptRoot/log"; exit $LASTEXITCODE }',
    'function Resolve($path) { foreach ($hop in 1..40) { $item = Get-Item -Force -LiteralPath $path -ErrorAction Ignore',
    '  if ($item.LinkType) { $path = [IO.Path]::GetFullPath([IO.Path]::Combine($path, "..", @($item.Target)[0])) } }; $path }',
    '$found = @(foreach ($it in [IO.File]::ReadAllLines("$PSScriptRoot/folders") -ne "") { $real = Resolve $it',
    '  if (-not [IO.Directory]::Exists($real) -or -not (Get-ChildItem -File -Recurse -LiteralPath $real -ErrorAction Ignore | Select-Object -First 1)) {',
    `    Write-Host '${MISSING}' $it "- ${REMEDY} $PSScriptRoot\\folders"; exit 1 }; $real })`,
    '$seen = @(Get-Content -Encoding UTF8 -LiteralPath "$PSScriptRoot/seen" -ErrorAction Ignore)',
    'foreach ($sub in @(Get-ChildItem -Directory -LiteralPath $found)) { $it = $sub.FullName',
    '  if (-not $sub.LinkType) { if ($it -notin $seen) { [IO.File]::AppendAllText("$PSScriptRoot/seen", "$it`n") } }',
    `  elseif ($it -in $seen) { $found += Resolve $it } elseif ((Resolve $it) -notin $found) { Write-Host '${LINK}' $it } }`,
    '[IO.File]::WriteAllLines("$PSScriptRoot/found", [string[]]$found)',
    '& $restic unlock',
    '& $restic backup --files-from-verbatim "$PSScriptRoot/found" --exclude-caches --exclude AppData/Local/Temp',
    `if ($LASTEXITCODE -eq 3) { '${INCOMPLETE}' } elseif ($LASTEXITCODE -ne 0) { exit 1 }`,
    '[IO.File]::WriteAllText($last, $today)', `& $restic --quiet ${FORGET}`, 'exit $LASTEXITCODE', "'@",
    'Set-ExecutionPolicy Bypass -Scope Process -Force',
    '& "$dir/restic.new.ps1" --no-lock cat config *>$null',
    'if ($LASTEXITCODE) {',
    ...(exists ? [`  Save typed (Read-Host '${ASK}')`,
      '  & "$dir/restic.new.ps1" --password-file "$dir/typed" --no-lock cat config >$null',
      '  if (-not $LASTEXITCODE) { Save earlier-passwords "$(Load earlier-passwords) $(Load password)"; Save password (Load typed) }',
      '  [IO.File]::Delete("$dir/typed")']
      : ['  $bytes = [byte[]]::new(12); [Security.Cryptography.RandomNumberGenerator]::Create().GetBytes($bytes)',
        "  if (-not (Load password)) { Save password ([BitConverter]::ToString($bytes).ToLower() -replace '(..)-(..)', '$1$2') }",
        '  & "$dir/restic.new.ps1" init']),
    `  if ($LASTEXITCODE) { throw '${NOT_CREATED}' }`, '}',
    '[IO.File]::Copy("$dir/restic.new.ps1", "$dir/restic.ps1", $true); [IO.File]::Delete("$dir/restic.new.ps1")',
    `'${WRITE_DOWN}'; Load password`,
    '$action = New-ScheduledTaskAction -Execute powershell.exe -Argument "-NoProfile -WindowStyle Hidden -ExecutionPolicy Bypass -File `"$dir\\run.ps1`""',
    "$times = '08:00', '12:00', '16:00', '19:00', '22:00' | ForEach-Object { New-ScheduledTaskTrigger -Daily -At $_ }",
    '$settings = New-ScheduledTaskSettingsSet -StartWhenAvailable -AllowStartIfOnBatteries -DontStopIfGoingOnBatteries',
    `Register-ScheduledTask -TaskName 'roundel-backup-${bucket}' -Action $action -Trigger $times -Settings $settings -Force -ErrorAction Stop >$null`,
    '& "$dir/run.ps1" now',
    `if (-not $LASTEXITCODE) { '${DONE}'; Load found }; '${WRITE_DOWN}'; Load password`,
    '} catch { Write-Host -ForegroundColor Red $_ } }'];
}
