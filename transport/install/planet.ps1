& {
  # Puts the planet of your own root on this device, restarts ZeroTier, and prints how to undo it.
  # Paste all of it into a PowerShell that was started with "Run as administrator".
  $ErrorActionPreference = 'Stop'
  $roots = '@ROOTS@'
  $relay = '@RELAY@' # serves clients over TCP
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
  if (-not (Test-Path $backup)) { # a later run must keep the backup of the first run
    if (Test-Path $file) { Copy-Item $file $backup } else { [IO.File]::WriteAllBytes($backup, [byte[]]@()) }
  }
  [IO.File]::WriteAllBytes($file, $planet)
  Write-Host 'The planet is installed. This command undoes it:'
  Write-Host "`n  Move-Item -Force '$backup' '$file'; Restart-Service ZeroTierOneService`n"
  Restart-Service ZeroTierOneService -Force
  Write-Host 'Waiting for the root...'
  $seen = $null
  for ($i = 0; $i -lt 30 -and -not $seen; $i++) {
    Start-Sleep -Seconds 1
    try {
      $port = [IO.File]::ReadAllText((Join-Path $zt 'zerotier-one.port')).Trim()
      $token = [IO.File]::ReadAllText((Join-Path $zt 'authtoken.secret')).Trim()
      $peers = Invoke-RestMethod "http://127.0.0.1:$port/peer" -Headers @{ 'X-ZT1-Auth' = $token }
      $seen = $peers | Where-Object { $_.address -match "^($roots)$" -and $_.role -eq 'PLANET' -and ($_.paths | Where-Object { $_.active }) }
    } catch { } # ZeroTier is still starting
  }
  if ($seen) {
    Write-Host 'The root answers. This device uses it now.'
  } else {
    Write-Warning 'The root does not answer yet. Does a firewall block UDP to @ENDPOINTS@?'
    if ($relay) {
      Write-Host "If UDP stays blocked, use TCP: put this into $zt\local.conf, and restart ZeroTier:"
      Write-Host "`n  {`"settings`": {`"tcpFallbackRelay`": `"$relay`"}}`n"
    }
  }
}
