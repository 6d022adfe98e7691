# The daily backup to a roundel ring. Its settings, password and log are in the same folder.
# Without a mode it backs up once a day. The modes are now, repair, restore [DAY] [FOLDER] [to PLACE],
# address HOST[:PORT], and schedule and remove, which install and remove the task.
# The ring gets a report with counts, the computer's name and the chosen folders, but no names of files.
param([string]$mode, [Parameter(ValueFromRemainingArguments)][string[]]$words = @())
$newAddress = "$words"
$here, $bucket, $restic = $PSScriptRoot, (Split-Path -Leaf $PSScriptRoot), "$PSScriptRoot/restic.ps1"
$today, $now = (Get-Date -Format yyyy-MM-dd), [DateTimeOffset]::UtcNow.ToUnixTimeSeconds()
$task, $run = "roundel-backup-$bucket", "powershell -ExecutionPolicy Bypass -File `"$PSCommandPath`""
# The seconds that restic gets to open the backup, and the interval at which a run checks that it still can.
$patience = 60
# A scheduled restic is ended after these seconds, not counting sleep. The next run uses what it has stored.
$commandSecondsMax = 86400
# More unreadable files than this are a problem.
$lockedMax = 20
$caches = '.cache|AppData/Local/Temp|AppData/Local/npm-cache|AppData/Local/pip/cache|AppData/Local/Packages/*/TempState|Windows/INetCache|User Data/*/Cache|User Data/*/Code Cache|Service Worker/CacheStorage|Firefox/Profiles/*/cache2|$RECYCLE.BIN|$Recycle.Bin'
$inCache = '/(' + ($caches -replace '[.$]', '[$0]' -replace '[*]', '[^/]*') + ')/'
# restic's errors in a restore that leave every file's content complete, and those that prove damage.
$harmless = ': (failed to restore timestamp|error restoring (creation time|file attributes|security descriptor)|set EA failed|lchown|chmod|UtimesNano|symlink)[: ]'
$damage = 'not found in (repository|pack)|ciphertext verification|wrong (data|hash)|invalid hash|decompressing blob|Unknown blob|key does not exist'

function Save([string]$name, [string[]]$lines = @()) { [IO.File]::WriteAllLines("$here/$name", [string[]]@($lines | Where-Object { $_ })) }
function Load([string]$name) { if ([IO.File]::Exists("$here/$name")) { [IO.File]::ReadAllLines("$here/$name") -ne '' } }
function Number([string]$name) { [long]"0$(Load $name)" }
function Agrees([string]$question) { $mode -eq 'repair' -and (Read-Host "$question [y/N]") -match '^ *y(es)? *$' }

# The curl of Windows may verify only names, and every board's certificate has this one. The authority has no list of revocations.
function Request([string]$to, [string]$path, [string[]]$options = @()) {
    curl.exe -q -fs --cacert authority.crt --ssl-revoke-best-effort --noproxy '*' --connect-timeout 5 -m 60 @options --connect-to "::$to" "https://roundel.local/$path"
}

# A signature does not reveal the key. curl before 7.87 always signs the hash of the body, so the header says that.
function Signed([string]$to, [string]$file, [string[]]$options = @(), [byte[]]$body = @()) {
    $digest = [BitConverter]::ToString([Security.Cryptography.SHA256]::Create().ComputeHash($body)).Replace('-', '').ToLower()
    Request $to "$bucket/$file" (@('-K', 'login', '-H', "x-amz-content-sha256: $digest") + $options)
}

# Runs restic, and kills it once the condition holds for the seconds waited. Returns the lines of both its streams.
function Supervise([string]$at, [scriptblock]$condition, [string[]]$arguments) {
    $global:LASTEXITCODE = 1
    $program = & $restic --program
    if (-not $program) { return 'restic is not installed' }
    $start = [Diagnostics.ProcessStartInfo]::new($program, "--cacert authority.crt --repo s3:https://$at/$bucket --password-file password `"$($arguments -join '" "')`"")
    $start.WorkingDirectory, $start.UseShellExecute, $start.RedirectStandardOutput, $start.RedirectStandardError = $here, $false, $true, $true
    $start.StandardOutputEncoding = $start.StandardErrorEncoding = [Text.Encoding]::UTF8
    $env:AWS_ACCESS_KEY_ID, $env:AWS_SECRET_ACCESS_KEY = (Load login)[0] -replace 'user = ' -split ':'
    $process, $waited = [Diagnostics.Process]::Start($start), 0
    try {
        $streams = $process.StandardOutput, $process.StandardError
        $reads = $streams[0].ReadLineAsync(), $streams[1].ReadLineAsync()
        while ($open = @($reads -ne $null)) {
            if ([Threading.Tasks.Task]::WaitAny([Threading.Tasks.Task[]]$open, 1000) -lt 0 -and (& $condition (++$waited))) { $global:LASTEXITCODE = 1; return }
            foreach ($it in 0, 1) {
                if (-not $reads[$it].IsCompleted) { continue }
                $line, $reads[$it] = $reads[$it].Result, $null
                if ($null -ne $line) { $reads[$it] = $streams[$it].ReadLineAsync(); $line }
            }
        }
        $process.WaitForExit()
        $global:LASTEXITCODE = $process.ExitCode
    } finally {
        if (-not $process.HasExited) { $process.Kill(); $process.WaitForExit() }
        # While a handle is open, restic takes the lock of a killed process for a live one.
        $process.Dispose()
    }
}

# Only this ring has a repository that the password opens.
function Opens([string]$at) {
    $script:opened = @(Supervise $at { $args[0] -ge $patience } '--no-lock', 'cat', 'config')
    -not $LASTEXITCODE
}

# After a stall, restic is not started until the ring is found again.
function Restic {
    if ($script:isStalled) { $global:LASTEXITCODE = 1; return }
    Supervise (Load host) -arguments $args {
        $script:isStalled = $args[0] % $patience -eq 0 -and -not (Opens (Load host)) -and -not (Opens (Load host))
        $script:isStalled -or ($mode -eq 'locked' -and $args[0] -ge $commandSecondsMax)
    }
}

# Returns the address if restic opens the backup there, and else sets the cause if something answers.
# curl resolves names that restic may not, and shows why the ring refuses a request.
function Probe([string]$at) {
    Save answer
    $address = Signed $at config '--no-fail', '-4', '-o', 'answer', '-w', '%{remote_ip}:%{remote_port}'
    if ($LASTEXITCODE -in 6, 7, 28) { return }
    if ("$address" -notmatch '^\d') { $address = $at }
    $reason = switch -Regex ("$(Load answer)") {
        '<Code>InvalidAccessKeyId<' { "The ring at $at does not know this computer's key. Away from home, that may be somebody else's ring. At home, the backup was retired or taken over, or its key was revoked: set it up again or restore it on the web page, or end it with: $run remove" }
        '<Code>RequestTimeTooSkewed<' { "A clock is wrong. This computer has $([DateTime]::UtcNow.ToString('u').Substring(0, 16)) UTC, and the ring $($_ -replace '.*<ServerTime>(.{10})T(.{5}).*', '$1 $2'). Correct the wrong one." }
        '<Code>NoSuch(Bucket|Key)<' { "The ring at $at no longer has this backup. If nobody meant that, open it under Files on the web page, and choose Undo damage. Otherwise choose Back up this computer there. Only if the backup gets a new name, retire the old one there, and end this job with: $run remove" }
        default { if (Opens $address) { return $address }; "restic cannot open the backup at ${at}: $(($script:opened + 'no answer')[0])." }
    }
    if ($reason -match 'invalid data|ciphertext|no key found|Unmarshal') { $reason += ' If it was overwritten, open it under Files on the web page, and choose Undo damage.' }
    if ($reason -match 'x509') { $reason += " Away from home, that may be somebody else's ring. If a board was revoked, the ring has a new certificate authority: choose Back up this computer on the web page again." }
    if (-not $script:cause) { $script:cause = $reason }
}

function FindRing {
    $script:cause, $script:isStalled, $first = '', $false, @(Load addresses)[0]
    foreach ($it in @(Load addresses) + @(Load boards) + @(Load host) | Select-Object -Unique) { if ($address = Probe $it) { break } }
    # A firewall may block curl and not restic.
    if (-not $address -and -not $script:cause -and (Opens $first)) { $address = $first }
    if (-not $address) {
        if (-not $script:cause) { $script:cause = "The ring was not found. Check that it is on, and that this computer is at home. If it has a new address, run: $run address NEW-ADDRESS" }
        Save cause $script:cause
        Write-Host "NO BACKUP: $script:cause"
        exit 1
    }
    Save host $address
    $state = Request $address 'rpc?jsonrpc&method=get_cluster_state'
    if ($state) { Save boards (($state | ConvertFrom-Json).result.cluster.nodes | ForEach-Object { "$($_.addr):$($_.port)" }) }
}

function SetAddress([string]$at) {
    if ($at -notmatch '^[a-z0-9.:-]+$') { 'Give the address of the ring, for example: address 192.168.1.20'; exit 2 }
    $address = Probe $at
    if (-not $address -and $at -notmatch ':') { $at += ':38400'; $address = Probe $at }
    if (-not $address) { "$(@($script:cause, "The ring was not found at $newAddress." -ne $null)[0]) Nothing was changed."; exit 1 }
    Save addresses (@($at) + @(Load addresses) | Select-Object -Unique); Save host $address
    "The backup now looks for the ring at $at first."
}

# Installs the task, and proves it: the scheduler must then start the job. A headless console opens no window.
function Schedule {
    Save started
    $action = New-ScheduledTaskAction -Execute conhost.exe -Argument "--headless powershell.exe -NoProfile -NonInteractive -ExecutionPolicy Bypass -File `"$PSCommandPath`""
    $times = '08:00', '12:00', '16:00', '19:00', '22:00' | ForEach-Object { New-ScheduledTaskTrigger -Daily -At $_ }
    $settings = New-ScheduledTaskSettingsSet -StartWhenAvailable -AllowStartIfOnBatteries -DontStopIfGoingOnBatteries
    try {
        Register-ScheduledTask -TaskName $task -Action $action -Trigger $times -Settings $settings -Force -ErrorAction Stop >$null
        Start-ScheduledTask -TaskName $task -ErrorAction Stop
    } catch { return "$_" }
    foreach ($second in 1..($patience * 3 / 2)) { if ([IO.FileInfo]::new("$here/started").Length) { return }; Start-Sleep 1 }
}

# After three days without a good backup, tells the user once a day. The ring may be unable to.
function Notify {
    $since = if (Number good_s) { Number good_s } else { Number set_up_s }
    $days = [Math]::Truncate(([DateTimeOffset]::UtcNow.ToUnixTimeSeconds() - $since) / 86400)
    if ([Math]::Abs($days) -lt 3 -or (Load notified) -eq $today) { return }
    $title = if ($days -gt 0) { "No good backup for $days days" } else { 'No good backup' }
    try {
        $toasts = [Windows.UI.Notifications.ToastNotificationManager, Windows.UI.Notifications, ContentType = WindowsRuntime]
        $toast = $toasts::GetTemplateContent('ToastText02')
        $lines = @($toast.GetElementsByTagName('text'))
        $lines[0].InnerText, $lines[1].InnerText = $title, "$(Load cause)"
        # Only an installed program may notify, so this is the id of Windows PowerShell.
        $toasts::CreateToastNotifier('{1AC14E77-02E7-4E5D-B744-2EB1AE5198B7}\WindowsPowerShell\v1.0\powershell.exe').Show([Windows.UI.Notifications.ToastNotification]::new($toast))
    } catch { msg.exe $env:USERNAME "$title. $(Load cause)" }
    Save notified $today
}

function Finish([string]$state, [string]$message) {
    Write-Host $message
    Save cause $message
    $counts = 'good_s', 'verified_s', 'files', 'bytes', 'locked', 'closed' | ForEach-Object { "$_=$(Number $_)" }
    $folders = @(Load missing | ForEach-Object { "missing=$_" }) + @(@(Load chosen) + @(Load followed) | ForEach-Object { "folder=$_" })
    $text = (@("state=$state", 'job=4', "computer=$(Load computer)", "key=$((Load login)[0] -replace 'user = |:.*')", 'system=Windows', "home=$HOME", "snapshot=$(Load snapshot)", "links=$(@(Load links).Count)") + $counts + $folders) -join "`n"
    $report = [Text.Encoding]::UTF8.GetBytes($text)[0..3999]
    [IO.File]::WriteAllBytes("$here/report", $report)
    Signed (Load host) roundel-report.txt '-X', 'PUT', '-H', 'Content-Type: text/plain', '--data-binary', '@report' $report >$null
    if ($LASTEXITCODE) { Write-Host 'The ring did not take the report.'; Save last }
    exit [int]($state -ne 'good')
}

function Resolve([string]$path) {
    foreach ($hop in 1..40) {
        $item = Get-Item -Force -LiteralPath $path -ErrorAction Ignore
        if ($item.LinkType) { $path = [IO.Path]::GetFullPath([IO.Path]::Combine($path, '..', @($item.Target)[0])) }
    }
    $path
}

function HasFile([string]$path) {
    [IO.Directory]::Exists($path) -and (Get-ChildItem -File -Force -Recurse -LiteralPath $path -ErrorAction Ignore | Where-Object Name -NotIn 'desktop.ini', 'Thumbs.db' | Select-Object -First 1)
}

# Returns the paths in folders, whichever editor has saved it.
function ReadFolders {
    Load folders | ForEach-Object { $_.Trim().Trim('"') } | Where-Object { $_ -match '^[^#]' } |
        ForEach-Object { [IO.Path]::Combine($HOME, ($_ -replace '^(~|[$]HOME)([/\\]|$)')) } | Select-Object -Unique
}

# OneDrive moves folders such as Documents, and may leave the old one behind. Returns the path in the new one.
function Relocated([string]$path) {
    foreach ($name in 'Desktop', 'MyDocuments', 'MyPictures', 'MyMusic', 'MyVideos') {
        $old, $new = (Join-Path $HOME ($name -replace '^My')), [Environment]::GetFolderPath($name)
        if ($new -and $new -notin $old, $HOME -and $path -match "^$([regex]::Escape($old))([/\\]|$)") { $new + $path.Substring($old.Length) }
    }
}

function Places([string]$path) { @($path) + @(Relocated $path) | ForEach-Object { Resolve $_ } | Where-Object { HasFile $_ } }

# A snapshot has C:\Users as /C/Users.
function InSnapshot([string]$path) { $path -replace '^(\w):', '/$1' -replace '\\', '/' -replace '(?<=.)/$' }

function DropsMissing {
    Load missing | Write-Host
    $kept = Load chosen | Where-Object { $_ -notin @(Load missing) }
    if ($kept -and (Agrees 'Stop backing them up?')) { Save folders $kept; Save chosen $kept; Save missing; $true }
}

# Saves the folders to back up as found, and those within them that cannot be opened as denied.
function ListFolders {
    $found, $followed, $missing, $links, $unplugged, $seen = @(), @(), @(), @(), @(), @(Load seen)
    Save chosen (ReadFolders)
    if (-not (Load chosen)) { Save chosen $HOME; Save folders (@(Load folders) + $HOME) }
    foreach ($it in Load chosen) {
        $real = @(Places $it)
        if ($real) { $found += $real } else { $missing += $it }
    }
    # A subfolder that has moved to another disk stays in the backup. Other links may lead anywhere.
    foreach ($sub in @($found | ForEach-Object { Get-ChildItem -LiteralPath $_ } | Where-Object { $_.PSIsContainer -or $_.FullName -in $seen })) {
        $it = $sub.FullName
        if (-not $sub.LinkType) { if ($it -notin $seen) { $seen += $it } }
        elseif ($it -in $seen) { if (HasFile (Resolve $it)) { $followed += Resolve $it } else { $unplugged += "The link leads to no files: $it" } }
        elseif ((Resolve $it) -notin $found + $followed) { $links += "NOT in the backup, because it is a link: $it" }
    }
    $found += $followed
    $errors = @()
    if ($found) { Get-ChildItem -Directory -Recurse -LiteralPath $found -ErrorAction SilentlyContinue -ErrorVariable errors >$null }
    Save denied ($unplugged + @($errors | Where-Object { $_.CategoryInfo.Category -eq 'PermissionDenied' } | ForEach-Object { "Cannot open $($_.TargetObject)" }))
    Save found $found; Save followed $followed; Save missing $missing; Save links $links; Save seen $seen; Save closed @(Load denied).Count
    $links; Load denied
}

# Only restic's verdict counts as damage, and not a lost connection.
function Check([string[]]$options = @()) {
    foreach ($try in 1, 2) {
        # restic would ask for each missing pack for minutes.
        $text = [Collections.Generic.List[string]]::new()
        Restic check @options | Where-Object { $text.Add("$_"); "$_" -match '^pack .*does not exist' } | Select-Object -First 1 >$null
        if ($text -match 'no errors were found') { return $true }
        FindRing
        Restic unlock >$null
    }
    $text | Select-Object -Last 20 | Write-Host
    if (-not ($text -match '^pack .*does not exist|contains errors|LoadIndex returned|index is damaged')) { Finish failed 'The backup could not be checked.' }
    Save damaged yes
    $false
}

# A file's name is its hash, which proves the damage.
function IsCorrupt([string]$file) {
    Signed (Load host) $file '-o', 'pack'
    -not $LASTEXITCODE -and (Get-FileHash pack -ErrorAction Stop).Hash -ne ($file -replace '.*/')
}

# restic keeps using a file with wrong bytes. A copy stays here. restic 0.17 saves the intact parts of a pack.
function SetDamagedFilesAside {
    foreach ($id in @(Restic --quiet list snapshots) -match '^[0-9a-f]{64}$') {
        if (-not (IsCorrupt "snapshots/$id")) { continue }
        "Removing the damaged snapshot $id."
        Copy-Item pack "damaged-$id"; Signed (Load host) "snapshots/$id" '-X', 'DELETE'
    }
    $said = "$(Restic check --read-data)"
    foreach ($id in @(Restic --quiet list packs) -match '^[0-9a-f]{64}$' | Where-Object { $said -match "(pack|want) $($_.Substring(0, 8))" }) {
        if (-not (IsCorrupt "data/$($id.Substring(0, 2))/$id")) { continue }
        Restic repair packs $id
        if ($LASTEXITCODE) { Finish damaged 'The backup is DAMAGED. Run "winget upgrade restic.restic", and repair it again.' }
    }
}

function RebuildIndex([string[]]$options = @()) {
    Restic repair index @options >$null
    if ($LASTEXITCODE) { Restic rebuild-index @options }
}

function Verify {
    if ($mode -eq 'repair' -and (Load damaged)) {
        if (-not (Check '--read-data')) {
            if (-not (Agrees 'Earlier backups lack files. Give those files up?')) { return }
            Restic repair snapshots --forget
            if ($LASTEXITCODE) { 'This needs restic 0.16 or later. Run: winget upgrade restic.restic' }
            if (-not (Check '--read-data')) { return }
        }
        Save damaged
    } elseif ($now - (Number verified_s) -lt 604800) { Check >$null; return }
    elseif (-not (Check '--read-data-subset=1G')) { return }
    Save verified_s $now
}

# restic leaves out tagged caches and files in the cloud without an error. It cannot list a network share alone.
function GaveFiles([string]$id, [string]$path) {
    if ([IO.File]::Exists("$path/CACHEDIR.TAG")) { return $false }
    if ($path -match '^\\\\') { return $true }
    if (Restic --no-lock ls --json --recursive $id (InSnapshot $path) | Where-Object { $_ -match '"type":"file"' -and $_ -notmatch '"name":"(CACHEDIR.TAG|desktop.ini|Thumbs.db)"' } | Select-Object -First 1) { return $true }
    if ($LASTEXITCODE) { Finish failed 'The backup could not be checked.' }
}

# Ends the run if the new snapshot lacks more than the owner has accepted.
function Judge([object]$summary) {
    if ((Load denied | Where-Object { $_ -notin @(Load denied.accepted) }) -or (Number locked) -gt (Number locked.accepted) + $lockedMax) {
        if (-not (Agrees 'Leave out what cannot be read?')) { Finish incomplete 'The backup is INCOMPLETE. Make the folders and files readable that Repair names.' }
        Save denied.accepted (Load denied); Save locked.accepted (Number locked)
    }
    Save missing (Load chosen | Where-Object { -not (Places $_ | Where-Object { GaveFiles $summary.snapshot_id $_ }) })
    if (Load missing) {
        'NO FILE of these folders is in the backup:'
        if (-not (DropsMissing)) { Finish incomplete 'The backup LACKS A FOLDER. Delete the file CACHEDIR.TAG in it or above it, or download its files from the cloud. To give it up, choose Repair.' }
    }
    # The job before this one may have counted caches.
    if ((Load snapshot) -and (Number good_s) -lt (Number set_up_s)) { Describe (Load snapshot) | ForEach-Object { $name, $value = $_ -split '='; Save $name $value } }
    $files, $bytes = $summary.total_files_processed, $summary.total_bytes_processed
    if ($files * 3 -lt (Number files) * 2 -or $bytes * 3 -lt (Number bytes) * 2) {
        "The backup has SHRUNK from $(Number files) files and $(Number bytes) bytes to $files and $bytes."
        if (-not (Agrees 'Did you remove them on purpose?')) { Finish shrunk 'Files are MISSING. All earlier backups are kept. Unless you removed them on purpose, get them back with Open on the web page. Then choose Repair.' }
    }
    Save files $files; Save bytes $bytes; Save snapshot $summary.snapshot_id; Save good_s $now
}

# Returns a snapshot's id, and its size without caches, as the lines of a report.
function Describe([string]$id) {
    [long]$files, [long]$bytes = 0, 0
    Restic --no-lock ls --json $id | ForEach-Object {
        if ($_ -match '"type":"file"' -and $_ -cnotmatch $inCache) { $files++; $bytes += '0' + [regex]::Match($_, '(?<="size":)\d+').Value }
        elseif ($_ -match '"id":"') { $_ -replace '.*"id":"([0-9a-f]+).*', 'snapshot=$1' }
    }
    if (-not $LASTEXITCODE) { "files=$files", "bytes=$bytes" }
}

# Returns the folders of an earlier report, with this home folder in place of the earlier one.
# The report of release 0.1.0 names no home folder, so the first path that looks like one stands for it.
function EarlierFolders([string[]]$report) {
    $folders, $usual = @($report -match '^folder=' -replace '^folder='), '^((.:)?[/\\](home|Users)[/\\][^/\\]+).*'
    $old = @($report -match '^home=' -replace '^home=') + @($folders -match $usual -replace $usual, '$1') | Select-Object -First 1
    $folders | ForEach-Object {
        if ($old -and $_ -match "^$([regex]::Escape($old))([/\\]|$)") { [IO.Path]::GetFullPath($HOME + $_.Substring($old.Length).Replace('\', '/')) } else { $_ }
    }
}

function BackUp {
    Save cause "The last backup has not finished. See $here\log"
    # After days without a start, the computer may only have been off.
    if ($mode -eq 'repair' -or ((Number started) -and $now - (Number started) -gt 259200)) { Schedule }
    # A computer that has just woken up may have no network yet.
    if ($mode -eq 'locked' -and -not (Probe (Load host))) { Start-Sleep $patience }
    FindRing
    # A job keeps the folders of the job before it. It compares its first backup with that job's last good one,
    # which may have no report.
    if (-not (Load files)) {
        Signed (Load host) roundel-report.txt '-o', 'earlier'
        $earlier = @(if ($LASTEXITCODE) { Describe latest } else { Load earlier })
        Save folders (@(Load folders) + @(EarlierFolders $earlier) | Select-Object -Unique)
        'good_s', 'snapshot', 'bytes', 'files' | ForEach-Object { Save $_ ($earlier -match "^$_=" -replace '.*=') }
    }
    ListFolders
    if (Load missing) {
        'These folders are missing, empty or unreadable:'
        if (-not (DropsMissing)) { Finish missing 'NO BACKUP was made, because a folder is missing. Bring it back. If it has moved, choose Add a folder on the web page, and then Repair.' }
    }
    Restic --quiet unlock
    # Without this option, restic downloads every file that is only in the cloud.
    $options = @(if (@(Restic backup --help) -match 'exclude-cloud-files') { '--exclude-cloud-files' })
    if ($mode -eq 'repair' -and ((Load damaged) -or -not (Check @(Load check-options)))) {
        RebuildIndex '--read-all-packs'
        SetDamagedFilesAside
        RebuildIndex
        $options += '--force'
    }
    if ($mode -eq 'repair') { Save check-options }
    # A chosen folder in a cache is kept. A job's own folder, once restored, would bring back an old key and state.
    $paths = @(@(Load found) -replace '\\', '/' -replace '.+', '!$0/' -match $inCache) + $here
    Save excluded ("$caches|AppData/Local/roundel/backups".Replace('$', '$$').Split('|') + @($paths -replace '[[*$]', '?'))
    foreach ($try in 1, 2) {
        $lines = @(Restic backup --json --quiet --host (Load computer) --files-from-verbatim found --exclude-caches --exclude-file excluded @options)
        if (-not $script:isStalled) { break }
        'The board stopped answering.'
        FindRing
        Restic --quiet unlock
    }
    $summary = $lines -match '"snapshot_id"' | ConvertFrom-Json
    # Running programs always lock their own files.
    Save locked @($lines -match '"during":"archival"' -notmatch '\\AppData\\|\\ntuser\.').Count
    $lines -notmatch '"message_type":"(summary|status)"' -replace '.*"item":(".*")}$', 'Cannot read $1' | Select-Object -First 50
    Verify
    if ($summary) { Save last $today }
    if ((Load damaged) -and $mode -eq 'repair') { Finish damaged 'The backup is still DAMAGED. Repair it again, and give up the damaged files. If that fails, keep it and set up one with a new name.' }
    if (Load damaged) { Finish damaged 'The backup is DAMAGED. Choose Repair on the web page.' }
    if (-not $summary) { Finish failed "NO BACKUP was made: $((@('restic did not finish. The next run continues.') + $lines -ne '')[-1])" }
    Judge $summary
    # Snapshots with other folders expire with the rest. Those of an earlier computer stay.
    Restic --quiet forget --host (Load computer) --group-by host --keep-within '7d' --keep-weekly 5 --keep-monthly 12 --prune
    if ($mode -ne 'locked' -and $now - (Number started) -gt 259200) {
        Save last
        Finish unscheduled "The backup was made, but NO DAILY BACKUP runs. Choose Repair on the web page, or see the task $task in Task Scheduler."
    }
    Finish good "The backup is good: $(Number files) files."
}

# Returns the wanted snapshot, or the last one of another day.
function ChooseSnapshot([string]$day, [string]$wanted) {
    $time, $id, $days, $isWanted = '', '', @(), $false
    foreach ($it in [regex]::Matches("$(Restic --no-lock snapshots --json)", '"(time|original|id)":"([^"]*)')) {
        $name, $value = $it.Groups[1].Value, $it.Groups[2].Value
        if ($name -eq 'time') { $time, $isWanted = $value.Substring(0, 10), $false; $days += $time; continue }
        $isWanted = $isWanted -or $value.StartsWith($wanted)
        if ($name -eq 'id' -and $isWanted -and $day -in '', $time) { return $value }
        if ($name -eq 'id' -and $time -eq $day) { $id = $value }
    }
    if ($id) { return $id }
    if ($day) { @("There is no backup of $day. These days have one:") + ($days | Sort-Object -Unique) | Write-Host; exit 1 }
    Write-Host 'The last good backup was not found, so you get the newest. It may LACK FILES.'
    'latest'
}

# A full disk would also stop the backups. So a tenth of it, or a gigabyte, must stay free.
function CheckRoom([string]$id, [string]$folder, [string]$place) {
    [long]$needed = 0
    Restic --no-lock ls --json --recursive $id $folder | ForEach-Object { if ($_ -match '"path":') { $needed += 4096 + [long]('0' + [regex]::Match($_, '(?<="size":)\d+').Value) } }
    if (-not $needed -and -not $LASTEXITCODE) {
        "That backup has no $folder. It holds: $(@(Restic --no-lock ls $id /none) -match '^snapshot' -replace '^.*? of \[|\] (filtered by|at) .*')"
        'Give a full path in it, or another day. Or search for it: choose Open under Backups on the web page.'
        exit 1
    }
    # A network share has no drive.
    try { $disk = [IO.DriveInfo]::new($place) } catch { "The room in $place is unknown. This needs $([long]($needed / 1e6) + 1) MB."; return }
    $free = [Math]::Max(0.0, $disk.AvailableFreeSpace - [Math]::Min(1e9, $disk.TotalSize / 10))
    if ($needed -le $free) { return }
    "NOTHING was restored. It needs $([long]($needed / 1e6) + 1) MB, and $place can spare $([long]($free / 1e6)) MB."
    "Restore one folder, as in: $run restore Documents", "Or use another disk, as in: $run restore to E:\", 'For single files, choose Open under Backups on the web page.'
    exit 1
}

# restic fails alike for a date that it cannot set, a full disk and a damaged backup. Ends the run unless all files are there.
function JudgeRestore([string[]]$said, [string]$id, [string]$target) {
    $serious = @($said -match '^(ignoring error|Fatal)' -notmatch "$harmless|There were \d+ errors")
    if (-not $serious -and $said -match $harmless) { return 'Some dates, permissions or links could not be set. The content of every file is complete.' }
    $(if ($serious) { $serious } else { $said }) | Select-Object -Last 10
    "NOT ALL files are in $target, and some there may be incomplete."
    if ($said -match 'no space left|not enough space|disk is full') {
        "The disk is full. Delete that folder now, or the daily backup fails. Then use another disk, as in: $run restore to E:\"
    } elseif ($said -match $damage) {
        Save check-options '--read-data'; Save retry $id; Save retry_s $now
        'The backup is DAMAGED. Keep that folder, choose Repair on the web page, and restore again.'
    } else { 'The reason is above. Restore again. If that fails too, choose Open under Backups on the web page.' }
    exit 1
}

function Restore {
    $day, $folder, $place = '', '/', $HOME
    $absolute = { Resolve ([IO.Path]::GetFullPath([IO.Path]::Combine($HOME, ($args[0] -replace '^~([/\\]|$)' -replace '"$')))) }
    for ($at = 0; $at -lt $words.Count; $at++) {
        if ($words[$at] -match '^\d{4}-\d\d-\d\d$') { $day = $words[$at] }
        elseif ($words[$at] -eq 'to' -and $words[$at + 1]) { $place = & $absolute $words[++$at] }
        elseif ($folder -ne '/') { 'Give a day as in 2026-12-22, and one folder. Put a name with spaces in quotes.'; exit 2 }
        else { $folder = InSnapshot (& $absolute $words[$at]) }
    }
    if (-not [IO.Directory]::Exists($place)) { "There is no folder $place to restore into."; exit 1 }
    FindRing
    # For a week, a restore that has failed is tried again. A repair may have replaced its snapshot.
    $retry = @(if (-not $day -and $now - (Number retry_s) -lt 604800) { Load retry })
    $id = ChooseSnapshot $day ($retry + @(Load snapshot) + 'none')[0]
    CheckRoom $id $folder $place
    $target = [IO.Directory]::CreateDirectory((Join-Path $place "restored-$(Get-Date -Format yyyy-MM-dd-HHmmss)")).FullName
    [IO.File]::WriteAllText("$target/CACHEDIR.TAG", 'Signature: 8a477f597d28d172789f06886806bc55')
    $only = @(if ($folder -ne '/') { '--include', ($folder -replace '[[*?]', '[$0]') })
    "Restoring into $target. A large backup takes hours."
    $said = @(Supervise (Load host) { $false } (@('--no-lock', 'restore', $id, '--target', $target) + $only))
    if ($LASTEXITCODE) { JudgeRestore $said $id $target }
    "Your files are in $([IO.Path]::GetFullPath($target + $folder.TrimEnd('/')))"
    if ($retry) { 'This is the backup that had failed. If you gave up files, they are EMPTY OR INCOMPLETE in it, so overwrite none of yours.' }
    if ($retry -and $folder -eq '/') { Save retry }
    'That folder is NOT backed up. Move what you need out of it, but not CACHEDIR.TAG. Then delete it.'
    if ((-not $day -or $id.StartsWith((@(Load snapshot) + 'none')[0])) -and (Load report) -match '^state=(incomplete|shrunk|damaged)$') {
        'A NEWER backup exists, which lacks files. To get files from it too, choose Open under Backups on the web page.'
    }
}

Set-Location -LiteralPath $here
switch ($mode) {
    'address' { SetAddress ($newAddress -replace '^.*://' -replace '/.*'); exit 0 }
    'schedule' { Schedule; exit [int](-not [IO.FileInfo]::new("$here/started").Length) }
    'remove' {
        Get-ScheduledTask -TaskName $task -ErrorAction Ignore | Unregister-ScheduledTask -Confirm:$false -ErrorAction Stop
        Save started
        "The daily backup is off. The ring keeps its files, and their password stays in $here\password"
        exit 0
    }
    '' { Save started $now }
    { $_ -notin '', 'now', 'repair', 'restore', 'locked' } { 'The modes are now, repair, restore [DAY] [FOLDER] [to PLACE], address HOST[:PORT], schedule and remove.'; exit 2 }
}
if ($mode -eq 'restore') { Restore; exit 0 }
# The scheduled run calls this script again, to log all output and the result.
if ($mode -eq 'locked') { BackUp }
try { $lock = [IO.File]::Open("$here/lock", 'OpenOrCreate', 'ReadWrite', 'None') } catch {
    if ($mode) { 'A backup is running already.'; exit 1 }
    # A run that has begun today, such as a repair, may yet succeed.
    if ([IO.File]::GetLastWriteTime("$here/cause") -lt (Get-Date).AddDays(-1)) { Notify }
    exit 0
}
try {
    if ($mode) { BackUp }
    if ((Load last) -eq $today) { exit }
    Save result
    & $PSCommandPath locked *>&1 | Out-File -Encoding utf8 -LiteralPath "$here/log"
    Save result $LASTEXITCODE
    exit $LASTEXITCODE
} finally { $lock.Close(); if (-not $mode) { Notify } }
