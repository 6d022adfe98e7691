# Sets up the daily backup with Windows PowerShell 5.1 or later. Running it again is harmless.
# The web page passes the values, and the text of job.ps1. Only its user can read LOCALAPPDATA.
param([string]$bucket, [string]$folder, [string]$exists, [string]$access_key, [string]$secret_key, [string]$addresses, [string]$job)
$ErrorActionPreference = 'Continue'
function Save([string]$name, [string[]]$lines) { [IO.File]::WriteAllLines("$dir/$name", $lines) }
function Load([string]$name) { if ([IO.File]::Exists("$dir/$name")) { [IO.File]::ReadAllLines("$dir/$name") } }
function Remove([string[]]$names) { $names | ForEach-Object { [IO.File]::Delete("$dir/$_") } }
function Remind { 'Write this password on the recovery sheet. Without it, nobody can restore the backup:'; Load password }

# The computer generates the password, so that neither the ring nor the page has it.
function OpenRepository([string]$restic) {
    & $restic --no-lock cat config *>$null
    if (-not $LASTEXITCODE) { return }
    if ($exists) {
        Save typed (Read-Host 'This backup exists already. Restore its files first, or press Ctrl-C and choose Another one on the page. To continue it, type its password')
        & $restic --password-file "$dir/typed" --no-lock cat config >$null
        if (-not $LASTEXITCODE) { Save earlier-passwords "$(Load earlier-passwords) $(Load password)"; Save password (Load typed) }
        Remove typed
    } else {
        $bytes = [byte[]]::new(12); [Security.Cryptography.RandomNumberGenerator]::Create().GetBytes($bytes)
        if (-not (Load password)) { Save password ([BitConverter]::ToString($bytes).ToLower() -replace '(..)-(..)', '$1$2') }
        & $restic init
        if (-not $LASTEXITCODE) { Remove damaged, bytes, snapshot, good_s, verified_s; Save files 0 }
    }
    if ($LASTEXITCODE) { throw 'No backup was made, for the reason above. Each computer needs a block of its own from the page.' }
}

# The first run comes from the scheduler, which proves the schedule. A headless console opens no window.
function Schedule([string]$name) {
    $action = New-ScheduledTaskAction -Execute conhost.exe -Argument "--headless powershell.exe -NoProfile -NonInteractive -ExecutionPolicy Bypass -File `"$dir\run.ps1`""
    $times = '08:00', '12:00', '16:00', '19:00', '22:00' | ForEach-Object { New-ScheduledTaskTrigger -Daily -At $_ }
    $settings = New-ScheduledTaskSettingsSet -StartWhenAvailable -AllowStartIfOnBatteries -DontStopIfGoingOnBatteries
    Register-ScheduledTask -TaskName $name -Action $action -Trigger $times -Settings $settings -Force -ErrorAction Stop >$null
    Start-ScheduledTask -TaskName $name -ErrorAction Stop
    foreach ($second in 1..90) { if ([IO.File]::Exists("$dir/result")) { return }; Start-Sleep 1 }
    throw "NO DAILY BACKUP is set up: the task $name did not start. See its history in Task Scheduler."
}

try {
    if (-not (Get-Command restic -ErrorAction Ignore)) { throw 'Install restic 0.13 or later, and paste this again.' }
    if (-not (curl.exe --aws-sigv4 aws --version)) { throw 'Update Windows, or install curl 7.75 or later, and paste this again.' }
    # Explorer's "Copy as path" adds quotes, which no name on Windows can have.
    $chosen = [IO.Path]::GetFullPath([IO.Path]::Combine($HOME, $folder.Replace('"', '')))
    if (-not [IO.Directory]::Exists($chosen) -or -not [IO.Directory]::GetFileSystemEntries($chosen)) {
        throw 'That folder is empty or cannot be opened. Choose Back up this computer again, and correct it.'
    }
    $dir = [IO.Directory]::CreateDirectory("$env:LOCALAPPDATA/roundel/backups/$bucket").FullName
    try { [IO.File]::Open("$dir/lock", 'OpenOrCreate', 'ReadWrite', 'None').Close() } catch { throw 'A backup is running. Paste this again when it has ended.' }
    Save addresses $addresses.Split(' '); Save host $addresses.Split(' ')[0]; Save program (Get-Command restic).Source
    Save restic.new.ps1 @(
        "`$env:AWS_ACCESS_KEY_ID, `$env:AWS_SECRET_ACCESS_KEY, `$bucket = '$access_key', '$secret_key', '$bucket'"
        '$address, $program = "host", "program" | ForEach-Object { [IO.File]::ReadAllText("$PSScriptRoot/$_").Trim() }'
        'if (-not [IO.File]::Exists($program)) { $program = "restic" }'
        '$global:LASTEXITCODE = 1'
        '& $program --insecure-tls --repo "s3:https://${address}/$bucket" --password-file "$PSScriptRoot/password" @args'
        'Remove-Item env:AWS_ACCESS_KEY_ID, env:AWS_SECRET_ACCESS_KEY'
        'exit $LASTEXITCODE')
    Set-ExecutionPolicy Bypass -Scope Process -Force
    OpenRepository "$dir/restic.new.ps1"
    if ($folder -or -not (Load folders)) { Save folders (@(Load folders) + $chosen | Select-Object -Unique) }
    Save restic.ps1 (Load restic.new.ps1); Save run.ps1 $job
    Save login "user = ${access_key}:$secret_key", 'aws-sigv4 = aws:amz:roundel:s3', 'header = x-amz-content-sha256:UNSIGNED-PAYLOAD'
    Remove restic.new.ps1, last, result
    Remind
    Schedule "roundel-backup-$bucket"
    'The first backup is running. You may close this window.'
    while (-not [IO.FileInfo]::new("$dir/result").Length) { Start-Sleep 1 }
    Load log
    if ((Load result) -eq '0') { 'These folders are backed up, now and every day:'; Load found }
    Remind
} catch { Write-Host -ForegroundColor Red $_ }
