  $ErrorActionPreference = 'Stop'
  $roots = '@ROOTS@'
  $network = '@NETWORK@'
  $links = '@LINKS@' -split '\r?\n'
  $planet = [Convert]::FromBase64String('
@PLANET@
')
  $user = New-Object Security.Principal.WindowsPrincipal([Security.Principal.WindowsIdentity]::GetCurrent())
  if (-not $user.IsInRole([Security.Principal.WindowsBuiltInRole]::Administrator)) {
    throw 'Start PowerShell with "Run as administrator", then run this again. Nothing was changed.'
  }
  $zt = Join-Path ([Environment]::GetFolderPath('CommonApplicationData')) 'ZeroTier\One'
  if (-not (Test-Path $zt) -or -not (Get-Service ZeroTierOneService -ErrorAction SilentlyContinue)) {
    throw 'No service of ZeroTier was found. Install ZeroTier first: https://www.zerotier.com/download/'
  }
  $file = Join-Path $zt 'planet'
  $backup = Join-Path $zt 'planet.before'

  function Invoke-Client($path, $method = 'GET', $body = $null) {
    $port = [IO.File]::ReadAllText((Join-Path $zt 'zerotier-one.port')).Trim()
    $token = [IO.File]::ReadAllText((Join-Path $zt 'authtoken.secret')).Trim()
    $reply = Invoke-RestMethod "http://127.0.0.1:$port/$path" -Method $method -Body $body -ContentType application/json -Headers @{ 'X-ZT1-Auth' = $token }
    $reply # a list is unrolled only from a variable
  }

  # Invoke-Server returns the answer of the first member that has one, and throws a refusal.
  function Invoke-Server($action, $fields = '') {
    $ErrorActionPreference = 'Continue' # otherwise Windows PowerShell stops at what curl prints
    $end = (Get-Date).AddSeconds(60)
    foreach ($round in 1..5) {
      if ((Get-Date) -gt $end) { break }
      foreach ($link in $links) {
        $options = "$link/$action" -split ' '
        $lines = @(curl.exe -gsS --stderr - --connect-timeout 4 -m 40 -w '\n%{http_code}' -d "device=$address$fields" --data-urlencode "host=$([Net.Dns]::GetHostName())" @options)
        $answer = ($lines | Select-Object -SkipLast 1 | Out-String).Trim()
        if ($lines[-1] -eq '200') { return $answer }
        if ($lines[-1] -in '403', '404', '409', '410') { throw $answer }
      }
      Start-Sleep -Seconds 1
    }
    throw "No server could answer: $answer"
  }

  function Wait-Until($condition, $seconds = 30) {
    for ($end = (Get-Date).AddSeconds($seconds); (Get-Date) -lt $end; Start-Sleep -Milliseconds 200) {
      try { if (& $condition) { return $true } } catch { } # ZeroTier is still starting
    }
    $false
  }

  function Get-Roots($wanted = $roots) { Invoke-Client peer | Where-Object { $_.address -match "^($wanted)$" -and $_.role -eq 'PLANET' } }

  function Get-Network($id) { Invoke-Client network | Where-Object { $_.id -eq $id } }

  # Confirm-Loss asks before networks of other roots stop working.
  function Confirm-Loss($except) {
    $lost = $before | Where-Object { $_ -notmatch '^(@CONTROLLERS@)' -and $_ -ne $except }
    if (-not $stale -or -not $lost -or $env:ROOTD_YES -eq '1') { return }
    Write-Host "This network has roots of its own. With them, this device loses its other networks: $lost"
    try { $choice = Read-Host 'Go on? [y/N]' } catch { $choice = '' } # there is no terminal
    if ("$choice" -notmatch '^y') { throw 'Nothing was changed. To go on without a question, put this before the command: $env:ROOTD_YES = 1;' }
  }

  # Connect-Root returns when a root answers that knows the network.
  function Connect-Root {
    if ($stale) {
      if (Test-Path $file) { Copy-Item -Force $file $backup } else { [IO.File]::WriteAllBytes($backup, [byte[]]@()) }
      $done.planet = $true
      [IO.File]::WriteAllBytes($file, $planet)
      Restart-Service ZeroTierOneService -Force
    }
    Write-Host 'Waiting for the root...'
    if (Wait-Until { Get-Roots | Where-Object { $_.paths | Where-Object { $_.active } } }) { return }
    if ($guest) { throw 'The roots of this device do not answer it.' }
    throw 'The root does not answer. Does a firewall block UDP to @ENDPOINTS@?'
  }

  function Join-Network($settings = '{}') {
    $done.join = $network -notin $before
    $null = Invoke-Client "network/$network" POST $settings
    if (Wait-Until { Get-Network $network | Where-Object { $_.status -ne 'PORT_ERROR' } }) { return }
    throw "ZeroTier cannot create its network adapter: see port_error_log.txt in $zt, or install ZeroTier again."
  }

  function Undo-Join { if ($done.join) { try { $null = Invoke-Client "network/$network" DELETE } catch { } } } # it has not joined

  function Undo-Planet { if ($done.planet) { Move-Item -Force $backup $file; Restart-Service ZeroTierOneService -Force } }

  # Add-Moon lets a device with the foreign planet relay through the cluster.
  function Add-Moon($id = '@MOON_ID@') {
    if (-not $guest -or -not $id) { return }
    try {
      $moon = Join-Path ([IO.Directory]::CreateDirectory((Join-Path $zt 'moons.d')).FullName) "000000$id.moon"
      if (-not (Test-Path $moon)) { [IO.File]::WriteAllBytes($moon, [Convert]::FromBase64String('@MOON_BASE64@')) }
      $null = Invoke-Client "moon/$id" POST "{`"seed`": `"$id`"}"
      $done.moon = $id
    } catch { Write-Warning "The moon of the cluster could not be added: $_" }
  }

  # Write-Undo prints a line that runs some commands. All networks of the cluster share the planet and the moon, so the line removes these
  # only if ZeroTier lists no such network.
  function Write-Undo($undo) {
    $shared = $what = ''
    if ($done.moon) { $what, $shared = 'moon', "zerotier-cli deorbit $($done.moon)" }
    if (-not $guest -and (Test-Path $backup)) { $what, $shared = 'planet', "Move-Item -Force '$backup' '$file'; Restart-Service ZeroTierOneService" }
    if ($done.job) { $what, $shared = 'planet', "$($done.job)$shared" }
    $isUnused = "(zerotier-cli listnetworks | Out-String) -match '(?s)^200 (?!.*listnetworks (@CONTROLLERS@))'"
    if ($shared) { $undo += "; if ($isUnused) { $shared } else { 'The $what stays, because another network may need it.' }" }
    Write-Host "This command undoes it all:`n`n  $undo`n"
  }

  try { $address = (Invoke-Client status).address } catch { throw 'ZeroTier does not run: start it with Start-Service ZeroTierOneService. Nothing was changed.' }
  try { $null = Invoke-Server check } catch { throw "$_ Nothing was changed." }
  $before = @(Invoke-Client network | ForEach-Object { $_.id })
  $guest = [bool](Get-Roots '@FOREIGN_ROOTS@') # such a device keeps its planet
  if ($guest) { $roots = '@FOREIGN_ROOTS@' }
  $stale = -not (Get-Roots)
  $done = @{} # the steps that a failure takes back
