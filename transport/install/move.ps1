& {
  # Moves this device from one ZeroTier network to its successor, and back if that does not come up.
  $old = '@OLD_NETWORK@'
  $self = "$($MyInvocation.MyCommand.ScriptBlock)"
@JOIN@
@JOB@
  if (-not $stale -and $old -notin $before -and (Get-Network $network).status -eq 'OK') {
    try { $null = Invoke-Server moved } catch { } # the servers also notice it by themselves
    Write-Host "This device is in network $network already."
    Add-Job
    return
  }
  Confirm-Loss $old

  # A remote desktop outlives its connection. SSH and WinRM end all processes of theirs, but not one that WMI has started.
  if ($env:SSH_CONNECTION -or $PSSenderInfo) {
    $log = Join-Path $zt 'move.log'
    [IO.File]::WriteAllText($log, '')
    # A command line takes 32,767 characters, so the script goes into a private file of this user. The worker reads it as text, because the
    # execution policy may forbid script files.
    $copy = [IO.Path]::GetTempFileName()
    [IO.File]::WriteAllText($copy, $self)
    $quoted = [Management.Automation.Language.CodeGeneration]::EscapeSingleQuotedStringContent($copy)
    $run = "`$text = [IO.File]::ReadAllText('$quoted'); [IO.File]::Delete('$quoted'); & ([ScriptBlock]::Create(`$text))"
    $work = "`$env:ROOTD_YES = 1; `$env:ROOTD_NO_JOB = $([int]($env:ROOTD_NO_JOB -eq '1')); & { try { $run; 'Done.' } catch { `"`$_`" } } *>&1 | Out-File -Encoding utf8 '$log'"
    $command = 'powershell.exe -NoProfile -NonInteractive -EncodedCommand ' + [Convert]::ToBase64String([Text.Encoding]::Unicode.GetBytes($work))
    Write-Host "Moving to network $network. If this connection breaks, the move goes on: see $log."
    try {
      $worker = Invoke-CimMethod -ClassName Win32_Process -MethodName Create -Arguments @{ CommandLine = $command }
      if ($worker.ReturnValue -ne 0) { throw "error $($worker.ReturnValue)" }
    } catch {
      [IO.File]::Delete($copy)
      throw "Windows cannot start the move: $_. Nothing was changed."
    }
    Wait-Process -Id $worker.ProcessId -ErrorAction SilentlyContinue
    $lines = @(Get-Content $log)
    if ($lines[-1] -ne 'Done.') { throw "The move has failed: $lines" }
    $lines | Write-Host
    return
  }

  # Each network has its own adapter. Windows calls a new one Public, and its firewall then blocks file sharing and remote desktop.
  function Get-Profile($id) { Get-NetConnectionProfile | Where-Object { $_.InterfaceAlias -eq "ZeroTier One [$id]" } }
  $wasPrivate = try { "$((Get-Profile $old).NetworkCategory)" -eq 'Private' } catch { $false }
  function Restore-Profile($id) {
    if (-not $wasPrivate) { return }
    $set = { Set-NetConnectionProfile -InterfaceIndex (Get-Profile $id).InterfaceIndex -NetworkCategory Private; $true }
    if (-not (Wait-Until $set)) { Write-Warning "Set the profile of the network 'ZeroTier One [$id]' to Private, as it was before." }
  }

  $was = Get-Network $old
  $settings = '{}'
  if ($was) { $settings = $was | Select-Object allowManaged, allowGlobal, allowDefault, allowDNS | ConvertTo-Json -Compress }
  # With this file, the old network works again at once, also without its controller. ZeroTier deletes it when it leaves.
  $oldFile = Join-Path (Join-Path $zt 'networks.d') "$old.conf"
  $oldConfig = if (Test-Path $oldFile) { , [IO.File]::ReadAllBytes($oldFile) }
  try { $null = Invoke-Server moving } catch { throw "$_ Nothing was changed." }
  try {
    Connect-Root
    if ($was) { # both networks have the same addresses, so the device cannot be in both
      $done.leave = $true
      $null = Invoke-Client "network/$old" DELETE
    }
    Join-Network $settings
    Write-Host "Waiting for network $network..."
    $isUp = { Get-Network $network | Where-Object { $_.status -eq 'OK' -and ($_.assignedAddresses -or -not $was.assignedAddresses) } }
    if (-not (Wait-Until $isUp 45)) { throw "Network $network has not come up: its status is $((Get-Network $network).status)." }
    $done.all = $true
  } catch {
    throw "$_ This device is back in network $old."
  } finally { # unlike catch, it also runs at Ctrl-C
    if (-not $done.all) {
      Undo-Join
      try {
        if ($done.leave -and $oldConfig) { [IO.File]::WriteAllBytes($oldFile, $oldConfig) }
        if ($done.leave) { $null = Invoke-Client "network/$old" POST $settings }
      } finally { Undo-Planet }
      if ($done.leave) { Restore-Profile $old }
      try { $null = Invoke-Server back } catch { } # the device stays listed as moving
    }
  }
  Restore-Profile $network
  Add-Moon
  Write-Host "This device has moved to network $network, with the addresses $((Get-Network $network).assignedAddresses)."
  Add-Job
  $changed = 'allowGlobal', 'allowDefault', 'allowDNS' | Where-Object { $was.$_ } | ForEach-Object { "; zerotier-cli set $old $_=1" }
  Write-Undo "zerotier-cli leave $network; zerotier-cli join $old$(-join $changed)"
  try { $null = Invoke-Server moved } catch { Write-Warning "The servers were not told, and notice it in some minutes: $_" }
}
