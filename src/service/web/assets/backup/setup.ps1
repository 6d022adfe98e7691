# Sets up the daily backup with Windows PowerShell 5.1 or later. Running it again is harmless.
# The web page passes the values, and the text of job.ps1. Only its user can read LOCALAPPDATA.
param([string]$bucket, [string]$folder, [string]$exists, [string]$access_key, [string]$secret_key, [string]$addresses, [string]$authority, [string]$job)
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

# winget may leave the version in the program's name, which then changes with each upgrade.
$findRestic = { @(Get-Command restic -CommandType Application -ErrorAction Ignore) + @(Get-Command "$env:LOCALAPPDATA/Microsoft/WinGet/Packages/restic.restic_*/restic*.exe", 'restic_*_windows_*.exe' -ErrorAction Ignore) | Select-Object -First 1 -ExpandProperty Source }

try {
    if (-not (& $findRestic)) { throw 'Install restic 0.13 or later, and paste this again.' }
    if (-not (curl.exe --aws-sigv4 aws --version)) { throw 'Update Windows, or install curl 7.75 or later, and paste this again.' }
    # Explorer's "Copy as path" adds quotes, which no name on Windows can have.
    $chosen = [IO.Path]::GetFullPath([IO.Path]::Combine($HOME, $folder.Replace('"', '')))
    # OneDrive moves folders such as Documents. The job backs up both places.
    $places = @($chosen) + @('Desktop', 'MyDocuments', 'MyPictures', 'MyMusic', 'MyVideos' | ForEach-Object {
            $old = Join-Path $HOME ($_ -replace '^My')
            if ($chosen -match "^$([regex]::Escape($old))([/\\]|$)") { [Environment]::GetFolderPath($_) + $chosen.Substring($old.Length) } })
    if (-not ($places | Where-Object { [IO.Directory]::Exists($_) -and [IO.Directory]::GetFileSystemEntries($_) })) {
        throw 'That folder is empty or cannot be opened. Choose Back up this computer again, and correct it.'
    }
    $dir = [IO.Directory]::CreateDirectory("$env:LOCALAPPDATA/roundel/backups/$bucket").FullName
    try { [IO.File]::Open("$dir/lock", 'OpenOrCreate', 'ReadWrite', 'None').Close() } catch { throw 'A backup is running. Paste this again when it has ended.' }
    Save addresses $addresses.Split(' '); Save program (& $findRestic); Save authority.crt $authority
    # restic may not resolve a name that curl does.
    $address = curl.exe -q -4s --noproxy '*' -m 20 -o "$dir/answer" -w '%{remote_ip}:%{remote_port}' --cacert "$dir/authority.crt" --ssl-revoke-best-effort --connect-to "::$(@(Load addresses)[0])" https://roundel.local/healthz
    Save host $(if ("$address" -match '^\d') { $address } else { @(Load addresses)[0] })
    Save restic.new.ps1 @(
        '$address, $program = "host", "program" | ForEach-Object { [IO.File]::ReadAllText("$PSScriptRoot/$_").Trim() }'
        "if (-not [IO.File]::Exists(`$program)) { `$program = & {$findRestic} }"
        'if ("$args" -eq "--program") { return $program }'
        "`$env:AWS_ACCESS_KEY_ID, `$env:AWS_SECRET_ACCESS_KEY, `$bucket = '$access_key', '$secret_key', '$bucket'"
        '$global:LASTEXITCODE = 1'
        '& $program --cacert "$PSScriptRoot/authority.crt" --repo "s3:https://${address}/$bucket" --password-file "$PSScriptRoot/password" @args'
        'Remove-Item env:AWS_ACCESS_KEY_ID, env:AWS_SECRET_ACCESS_KEY'
        'exit $LASTEXITCODE')
    Set-ExecutionPolicy Bypass -Scope Process -Force
    OpenRepository "$dir/restic.new.ps1"
    # The host name may change. A new computer must not prune an earlier one of the same name.
    if (-not (Load computer)) {
        $name = [Net.Dns]::GetHostName()
        if (-not (Load run.ps1) -and "$(& "$dir/restic.new.ps1" --no-lock snapshots --json --host $name)" -notin '[]', 'null') { $name += Get-Date -Format '-yyyy-MM-dd-HHmmss' }
        Save computer $name
    }
    if ($folder) { Save folders (@(Load folders) + $chosen | Select-Object -Unique) }
    Save restic.ps1 (Load restic.new.ps1); Save run.ps1 $job
    Save login "user = ${access_key}:$secret_key", 'aws-sigv4 = aws:amz:roundel:s3'
    Save set_up_s ([DateTimeOffset]::UtcNow.ToUnixTimeSeconds())
    Remove restic.new.ps1, last, result
    Remind
    # The first run comes from the scheduler, which proves the schedule. The job changes the current folder.
    Push-Location; & "$dir/run.ps1" schedule; Pop-Location
    if ($LASTEXITCODE) { throw "NO DAILY BACKUP is set up: the task roundel-backup-$bucket did not start. See its history in Task Scheduler." }
    'The first backup is running. You may close this window.'
    while (-not [IO.FileInfo]::new("$dir/result").Length) { Start-Sleep 1 }
    Load log
    if ((Load result) -eq '0') { 'These folders are backed up, now and every day:'; Load found }
    if (@(& "$dir/restic.ps1" backup --help) -match 'exclude-cloud-files') { 'Files that are only in OneDrive or another cloud are NOT backed up.' }
    else { 'This restic downloads files that are only in OneDrive. restic 0.18 leaves them out: winget upgrade restic.restic' }
    Remind
} catch { Write-Host -ForegroundColor Red $_ }
