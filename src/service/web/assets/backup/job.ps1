# The daily backup to a roundel ring. Its settings, password and log are in the same folder.
# Without a mode it backs up once a day. The modes are now, repair and restore.
# The ring gets a report with counts and the chosen folders, but no names of files.
param([string]$mode)
$here, $bucket, $restic = $PSScriptRoot, (Split-Path -Leaf $PSScriptRoot), "$PSScriptRoot/restic.ps1"
$today, $now = (Get-Date -Format yyyy-MM-dd), [DateTimeOffset]::UtcNow.ToUnixTimeSeconds()
# More unreadable files than this are a problem.
$lockedMax = 20

function Save([string]$name, [string[]]$lines = @()) { [IO.File]::WriteAllLines("$here/$name", [string[]]@($lines | Where-Object { $_ })) }
function Load([string]$name) { if ([IO.File]::Exists("$here/$name")) { [IO.File]::ReadAllLines("$here/$name") -ne '' } }
function Number([string]$name) { [long]"0$(Load $name)" }
function Agrees([string]$question) { $mode -eq 'repair' -and (Read-Host "$question [y/N]") -eq 'y' }

# With -K login a request is signed, which does not reveal the key.
function Request([string]$to, [string]$path, [string[]]$options = @()) {
    curl.exe -q -fks --noproxy '*' --connect-timeout 5 -m 60 @options "https://${to}/$path"
}

# Only this ring has a repository that the password opens. restic may not resolve a name that curl does.
function FindRing {
    $last = Load host
    foreach ($it in @($last) + @(Load addresses) + @(Load boards) | Select-Object -Unique) {
        $address = Request $it "$bucket/config" '-K', 'login', '-4', '-o', 'probed', '-w', '%{remote_ip}:%{remote_port}'
        if ($LASTEXITCODE) { continue }
        Save host $address
        & $restic --no-lock cat config >$null
        if ($LASTEXITCODE) { continue }
        $state = Request $address 'rpc?jsonrpc&method=get_cluster_state'
        if ($state) { Save boards (($state | ConvertFrom-Json).result.cluster.nodes | ForEach-Object { "$($_.addr):$($_.port)" }) }
        return
    }
    Save host $last
    Write-Host 'NO BACKUP: the ring was not found, or it no longer has this backup or its key. See its web page.'
    exit 1
}

function Finish([string]$state, [string]$message) {
    Write-Host $message
    $counts = 'good_s', 'verified_s', 'files', 'bytes', 'locked', 'closed' | ForEach-Object { "$_=$(Number $_)" }
    $folders = @(Load missing | ForEach-Object { "missing=$_" }) + @(Load folders | ForEach-Object { "folder=$_" })
    $text = (@("state=$state", "key=$((Load login)[0] -replace 'user = |:.*')", 'system=Windows', "snapshot=$(Load snapshot)", "links=$(@(Load links).Count)") + $counts + $folders) -join "`n"
    [IO.File]::WriteAllBytes("$here/report", [Text.Encoding]::UTF8.GetBytes($text)[0..3999])
    Request (Load host) "$bucket/roundel-report.txt" '-K', 'login', '-T', 'report' >$null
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
    [IO.Directory]::Exists($path) -and (Get-ChildItem -File -Recurse -LiteralPath $path -ErrorAction Ignore | Select-Object -First 1)
}

# Saves the folders to back up as found, and those within them that cannot be opened as denied.
function ListFolders {
    $found, $missing, $links, $unplugged, $seen = @(), @(), @(), @(), @(Load seen)
    foreach ($it in Load folders) {
        $real = Resolve $it
        if (HasFile $real) { $found += $real } else { $missing += $it }
    }
    # A subfolder that has moved to another disk stays in the backup. Other links may lead anywhere.
    foreach ($sub in @($found | ForEach-Object { Get-ChildItem -LiteralPath $_ } | Where-Object { $_.PSIsContainer -or $_.FullName -in $seen })) {
        $it = $sub.FullName
        if (-not $sub.LinkType) { if ($it -notin $seen) { $seen += $it } }
        elseif ($it -in $seen) { if (HasFile (Resolve $it)) { $found += Resolve $it } else { $unplugged += "The link leads to no files: $it" } }
        elseif ((Resolve $it) -notin $found) { $links += "NOT in the backup, because it is a link: $it" }
    }
    $errors = @()
    if ($found) { Get-ChildItem -Directory -Recurse -LiteralPath $found -ErrorAction SilentlyContinue -ErrorVariable errors >$null }
    Save denied ($unplugged + @($errors | Where-Object { $_.CategoryInfo.Category -eq 'PermissionDenied' } | ForEach-Object { "Cannot open $($_.TargetObject)" }))
    Save found $found; Save missing $missing; Save links $links; Save seen $seen; Save closed @(Load denied).Count
    $links; Load denied
}

# Only restic's verdict counts as damage, and not a lost connection.
function Check([string[]]$options = @()) {
    foreach ($try in 1, 2) {
        # restic would ask for each missing pack for minutes.
        $text = [Collections.Generic.List[string]]::new()
        & $restic check @options 2>&1 | Where-Object { $text.Add("$_"); "$_" -match '^pack .*does not exist' } | Select-Object -First 1 >$null
        if ($text -match 'no errors were found') { return $true }
        FindRing
        & $restic unlock >$null
    }
    $text | Select-Object -Last 20 | Write-Host
    if (-not ($text -match '^pack .*does not exist|contains errors|LoadIndex returned|index is damaged')) { Finish failed 'The backup could not be checked.' }
    Save damaged yes
    $false
}

# restic keeps using a pack with wrong bytes. Its name is its hash, which proves the damage. A copy stays here.
# restic 0.17 saves the intact parts.
function SetDamagedPacksAside {
    $said = "$(& $restic check --read-data 2>&1)"
    foreach ($id in @(& $restic --quiet list packs) | Where-Object { $said -match "(pack|want) $($_.Substring(0, 8))" }) {
        $pack = "$bucket/data/$($id.Substring(0, 2))/$id"
        Request (Load host) $pack '-K', 'login', '-o', 'pack'
        if ($LASTEXITCODE -or (Get-FileHash pack -ErrorAction Stop).Hash -eq $id) { continue }
        & $restic repair packs $id
        if ($LASTEXITCODE) { Finish damaged 'The backup is DAMAGED. Run "winget upgrade restic.restic", and repair it again.' }
    }
}

function RebuildIndex([string[]]$options = @()) {
    & $restic repair index @options 2>$null
    if ($LASTEXITCODE) { & $restic rebuild-index @options }
}

function Verify {
    if ($mode -eq 'repair' -and (Load damaged)) {
        if (-not (Check '--read-data')) {
            if (-not (Agrees 'Earlier backups lack files. Give those files up?')) { return }
            & $restic repair snapshots --forget 2>$null
            if ($LASTEXITCODE) { 'This needs restic 0.16 or later. Run: winget upgrade restic.restic' }
            if (-not (Check '--read-data')) { return }
        }
        Save damaged
    } elseif ($now - (Number verified_s) -lt 604800) { Check >$null; return }
    elseif (-not (Check '--read-data-subset=1G')) { return }
    Save verified_s $now
}

# Ends the run if the new snapshot lacks more than the owner has accepted.
function Judge([object]$summary) {
    if ((Load denied | Where-Object { $_ -notin @(Load denied.accepted) }) -or (Number locked) -gt (Number locked.accepted) + $lockedMax) {
        if (-not (Agrees 'Leave out what cannot be read?')) { Finish incomplete 'The backup is INCOMPLETE. Make the folders and files above readable.' }
        Save denied.accepted (Load denied); Save locked.accepted (Number locked)
    }
    $files, $bytes = $summary.total_files_processed, $summary.total_bytes_processed
    if ($files * 3 -lt (Number files) * 2 -or $bytes * 3 -lt (Number bytes) * 2) {
        "The backup has SHRUNK from $(Number files) files and $(Number bytes) bytes to $files and $bytes."
        if (-not (Agrees 'Did you remove them on purpose?')) { Finish shrunk 'All earlier backups are kept. On the web page choose Restore, or Repair if you removed the files on purpose.' }
    }
    Save files $files; Save bytes $bytes; Save snapshot $summary.snapshot_id; Save good_s $now
}

# Returns the newest snapshot's id and size, as the lines of a report.
function DescribeLatest {
    [long]$files, [long]$bytes = 0, 0
    & $restic --no-lock ls --json latest 2>$null | ForEach-Object {
        if ($_ -match '"type":"file"') { $files++; $bytes += '0' + [regex]::Match($_, '(?<="size":)\d+').Value }
        elseif ($_ -match '"id":"') { $_ -replace '.*"id":"([0-9a-f]+).*', 'snapshot=$1' }
    }
    "files=$files", "bytes=$bytes"
}

function BackUp {
    FindRing
    # A job compares its first backup with the last good one of the job before it, which may have left no report.
    if (-not (Load files)) {
        $earlier = @(Request (Load host) "$bucket/roundel-report.txt" '-K', 'login')
        if (-not $earlier) { $earlier = @(DescribeLatest) }
        'good_s', 'snapshot', 'bytes', 'files' | ForEach-Object { Save $_ ($earlier -match "^$_=" -replace '.*=') }
    }
    ListFolders
    if (Load missing) {
        'These folders are missing, empty or unreadable:'; Load missing
        if (-not ((Load found) -and (Agrees 'Stop backing them up?'))) { Finish missing 'NO BACKUP was made. Bring them back. If they have moved, choose Add a folder on the web page, and then Repair.' }
        Save folders (Load folders | Where-Object { $_ -notin @(Load missing) }); Save missing
    }
    & $restic --quiet unlock
    $force = @()
    if ($mode -eq 'repair' -and ((Load damaged) -or -not (Check @(Load check-options)))) {
        RebuildIndex '--read-all-packs'
        SetDamagedPacksAside
        RebuildIndex
        $force = @('--force')
    }
    if ($mode -eq 'repair') { Save check-options }
    $lines = @(& $restic backup --json --quiet --files-from-verbatim found --exclude-caches --exclude AppData/Local/Temp "--exclude=$here/pack*" @force 2>&1 | ForEach-Object { "$_" })
    $summary = $lines -match '"snapshot_id"' | ConvertFrom-Json
    # Running programs always lock their own files.
    Save locked @($lines -match '"during":"archival"' -notmatch '\\AppData\\|\\ntuser\.').Count
    $lines -notmatch '"message_type":"(summary|status)"' -replace '.*"item":(".*")}$', 'Cannot read $1' | Select-Object -First 50
    Verify
    if ($summary) { Save last $today }
    if ((Load damaged) -and $mode -eq 'repair') { Finish damaged 'The backup is still DAMAGED. Repair it again, and give up the damaged files. If that fails, keep it and set up one with a new name.' }
    if (Load damaged) { Finish damaged 'The backup is DAMAGED. Choose Repair on the web page.' }
    if (-not $summary) { Finish failed 'NO BACKUP was made, for the reason above.' }
    Judge $summary
    # Snapshots with other folders expire with the rest. The last ones of an earlier computer stay.
    & $restic --quiet forget --group-by host --keep-within 7d --keep-weekly 5 --keep-monthly 12 --prune
    Finish good "The backup is good: $(Number files) files."
}

Set-Location -LiteralPath $here
if ($mode -eq 'restore') {
    FindRing
    $target = Join-Path $HOME "restored-$(Get-Date -Format yyyy-MM-dd-HHmmss)"
    # For a week, a restore that has failed is tried again. A repair may have replaced its snapshot.
    $retry = @(if ($now - (Number retry_s) -lt 604800) { Load retry })
    $wanted = "$(($retry + @(Load snapshot) + 'none')[0])*"
    $snapshots = & $restic --no-lock snapshots --json | ConvertFrom-Json
    $ids = @($snapshots | Where-Object { $_.id -like $wanted -or $_.original -like $wanted } | ForEach-Object { $_.id })
    if (-not $ids) { 'The last good backup was not found, so you get the newest. It may LACK FILES.' }
    [IO.File]::WriteAllText("$([IO.Directory]::CreateDirectory($target).FullName)/CACHEDIR.TAG", 'Signature: 8a477f597d28d172789f06886806bc55')
    & $restic --no-lock restore ($ids + 'latest')[0] --target $target
    if ($LASTEXITCODE) {
        Save check-options '--read-data'; Save retry $ids; Save retry_s $now
        "NOT ALL files are in $target. Keep that folder, choose Repair on the web page, and restore again."
        exit 1
    }
    "Your files are in $target"
    if ($retry) { 'This is the backup that had failed. Files that you gave up are EMPTY OR INCOMPLETE in it, so overwrite none of yours.' }
    Save retry
    'That folder is NOT backed up. Move what you need out of it, but not CACHEDIR.TAG. Then delete it.'
    if ((Load report) -match '^state=(incomplete|shrunk|damaged)$') {
        "A NEWER backup exists, which lacks files. To get it too, run: & `"$restic`" restore latest --target newer"
    }
    exit 0
}
# The scheduled run calls this script again, to log all output and the result.
if ($mode -eq 'locked') { BackUp }
try { $lock = [IO.File]::Open("$here/lock", 'OpenOrCreate', 'ReadWrite', 'None') } catch { 'A backup is running already.'; exit 1 }
try {
    if ($mode) { BackUp }
    if ((Load last) -eq $today) { exit }
    Save result
    & $PSCommandPath locked *>&1 | Out-File -Encoding utf8 -LiteralPath "$here/log"
    Save result $LASTEXITCODE
    exit $LASTEXITCODE
} finally { $lock.Close() }
