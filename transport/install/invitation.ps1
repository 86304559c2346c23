& {
  # Lets this device into a ZeroTier network by an invitation, and prints how to undo it.
@JOIN@
  Confirm-Loss
  try {
    Connect-Root
    Join-Network
    $answer = Invoke-Server redeem
    $done.all = $true
  } catch {
    throw "$_ This device is as it was."
  } finally { # unlike catch, it also runs at Ctrl-C
    if (-not $done.all) { Undo-Join; Undo-Planet }
  }
  if ($@HAS_NAMES@) { $null = Invoke-Client "network/$network" POST '{"allowDNS": true}' }
  $works = Wait-Until { (Get-Network $network).status -eq 'OK' }
  Add-Moon
  Write-Host $answer
  Write-Undo "zerotier-cli leave $network"
  if (-not $works) { throw 'The device is let in, but ZeroTier has not set up the network: see zerotier-cli listnetworks' }
}
