& {
  # Lets this device into a ZeroTier network by an invitation, and prints how to undo it.
@JOIN@
  # Get-FormerPlanet returns a field with the planet that this device had before. The operator can make it the upstream, which iPhones need.
  function Get-FormerPlanet {
    try { $bytes = [IO.File]::ReadAllBytes($backup) } catch { return '' } # the planet was not replaced
    if ($bytes.Length -eq 0 -or $bytes.Length -gt @MAX_FORMER@) { return '' }
    '&planet=' + [BitConverter]::ToString($bytes).Replace('-', '')
  }

  Confirm-Loss
  try {
    Connect-Root
    Join-Network
    $answer = Invoke-Server redeem (Get-FormerPlanet)
    $done.all = $true
  } catch {
    throw "$_ This device is as it was."
  } finally { # unlike catch, it also runs at Ctrl-C
    if (-not $done.all) { Undo-Join; Undo-Planet }
  }
  if ($@HAS_NAMES@) { $null = Invoke-Client "network/$network" POST '{"allowDNS": true}' }

  # ZeroTier also lists the addresses that it has refused to set.
  function Get-Address {
    (Get-Network $network).assignedAddresses | Where-Object { $_ } |
      ForEach-Object { Get-NetIPAddress -IPAddress ($_ -split '/')[0] -ErrorAction SilentlyContinue }
  }

  # Get-Fault returns why the device cannot use the network, or nothing.
  function Get-Fault($knownName = '@KNOWN_NAME@') {
    if (-not (Wait-Until { (Get-Network $network).status -eq 'OK' })) { return 'ZeroTier has not set up the network: see zerotier-cli listnetworks' }
    if (-not $@ASSIGNS@) {
      Write-Warning 'The network assigns no IP addresses. Give its adapter one by DHCP, or by hand.'
    } elseif (-not (Wait-Until { Get-Address })) {
      $listed = (Get-Network $network).assignedAddresses
      if (-not $listed) { return 'it has no IP address in the network. Ask the operator to give it one.' }
      return "ZeroTier has not set its address $listed. Run zerotier-cli set $network allowManaged=1, and for a public address also allowGlobal=1."
    }
    if (-not $knownName) { return }
    # ZeroTier sends the domain to the DNS server, but does not complete short names with it. The suffix goes away with the adapter.
    try { Set-DnsClient -InterfaceAlias "ZeroTier One*$network*" -ConnectionSpecificSuffix '@DOMAIN@' } catch { Write-Warning "Short names do not work: $_" }
    if (-not $@ASSIGNS@) { return } # no name can be looked up without an address
    if (Wait-Until { Clear-DnsClientCache; Resolve-DnsName -DnsOnly -QuickTimeout $knownName }) { return }
    "it cannot look up $knownName. Do the rules of the network let it reach port 53?"
  }

  $fault = Get-Fault
  Add-Moon
  Write-Host $answer
@JOB@
  Add-Job
  Write-Undo "zerotier-cli leave $network"
  if ($fault) { throw "The device is authorized, but $fault When that is fixed, run the install command again. It does not count as another use." }
}
