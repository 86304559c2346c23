# Alert rules for Prometheus. docs/monitoring.md says how to load them, and docs/problems.md what to do about each.
groups:
  - name: rootd
    # An alert has at least the severity that rootctl status gives to the problems in its comment.
    rules:
      - alert: RootdUnreachable
        expr: up{job="rootd"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot read the metrics of {{ $labels.instance }}"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdunreachable

      - alert: RootdNotReady
        expr: rootd_ready == 0
        for: 5m
        labels: {severity: critical} # as catching-up fenced log-outdated start-unconfirmed
        annotations:
          summary: "{{ $labels.instance }} runs, but does not serve devices"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdnotready

      - alert: RootdNoLeader
        expr: max by (root) (rootd_log_has_leader) == 0
        for: 2m
        labels: {severity: critical} # as no-leader
        annotations:
          summary: "Root {{ $labels.root }} has no leader: nothing can be changed"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdnoleader

      - alert: RootdMemberDown
        expr: max by (root) (rootd_members{status="down"}) > 0
        for: 5m
        labels: {severity: critical} # as member-down
        annotations:
          summary: "A server of root {{ $labels.root }} is down"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdmemberdown

      - alert: RootdEndpointUnreached
        expr: max by (root, member, address) (rootd_endpoint_unreached) == 1
        for: 2m
        labels: {severity: critical} # as endpoint-unreached
        annotations:
          summary: "Devices cannot reach server {{ $labels.member }} of root {{ $labels.root }} at UDP {{ $labels.address }}"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdendpointunreached

      - alert: RootdLogHalted
        expr: rootd_log_halted == 1
        for: 1m
        labels: {severity: critical} # as log-halted
        annotations:
          summary: "{{ $labels.instance }} has stopped applying the log"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdloghalted

      - alert: RootdStateDiffers
        expr: rootd_state_hash_mismatch == 1
        for: 1m
        labels: {severity: critical} # as state-differs
        annotations:
          summary: "{{ $labels.instance }} has another state than other voters"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdstatediffers

      - alert: RootdMemberRepaired
        expr: max by (root, member, cause) (rootd_member_repair) == 1
        labels: {severity: warning} # as member-repaired
        annotations:
          summary: "server {{ $labels.member }} of root {{ $labels.root }} has needed a repair: {{ $labels.cause }}"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdmemberrepaired

      - alert: RootdDiskHangs
        expr: rootd_log_pending_write_seconds > 5
        for: 2m
        labels: {severity: critical} # as log-unwritable
        annotations:
          summary: "{{ $labels.instance }} cannot write its log"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootddiskhangs

      - alert: RootdCertificateExpires
        expr: rootd_certificate_expires_seconds - time() < 5 * 86400
        for: 10m
        labels: {severity: warning} # as member-certificate
        annotations:
          summary: "The certificate of {{ $labels.instance }} is not being renewed"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdcertificateexpires

      - alert: RootdNoBackups
        expr: >-
          time() - max by (root) (rootd_backup_timestamp_seconds) > 2 * 86400
          unless max by (root) (rootd_backup_scheduled) == 1
        for: 1h
        labels: {severity: warning} # as backups-off
        annotations:
          summary: "Root {{ $labels.root }} makes no backups"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdnobackups

      - alert: RootdBackupOverdue
        expr: max by (root) (rootd_backup_overdue) == 1
        for: 10m
        labels: {severity: warning} # as backup-overdue
        annotations:
          summary: "The newest backup of root {{ $labels.root }} is too old"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdbackupoverdue

      - alert: RootdBackupUnchecked
        expr: max by (root) (time() - rootd_backup_checked_timestamp_seconds{kind!="disk"}) > 1800
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A backup of root {{ $labels.root }} has not passed its check for half an hour"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdbackupunchecked

      - alert: RootdBackupSecondHistory
        expr: max by (root) (rootd_backup_second_histories) > 0
        labels: {severity: warning} # as backup-second-history
        annotations:
          summary: "A backup of root {{ $labels.root }} has a second history"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdbackupsecondhistory

      - alert: RootdBackupBehind
        expr: max by (root) (rootd_backup_behind_seconds) > 300
        for: 5m
        labels: {severity: warning} # as backup-behind
        annotations:
          summary: "Changes of root {{ $labels.root }} do not reach a backup"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdbackupbehind

      - alert: RootdSecondClusterDown
        expr: max by (root) (rootd_partner) == 1 unless max by (root) (rootd_partner_up) == 1
        for: 5m
        labels: {severity: critical} # as second-cluster-down
        annotations:
          summary: "The second cluster of root {{ $labels.root }} does not answer"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdsecondclusterdown

      - alert: RootdSecondClusterUnwell
        expr: max by (root) (rootd_partner_problems * rootd_partner_up) > 0
        for: 30m
        labels: {severity: warning} # as second-cluster-unwell second-cluster-differs
        annotations:
          summary: "The second cluster of root {{ $labels.root }} has a problem, or differs"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdsecondclusterunwell

      - alert: RootdUpgradeStopped
        expr: >-
          max by (root) (rootd_operation_running) == 1
          and time() - max by (root) (rootd_operation_step_timestamp_seconds) > 2 * 3600
        for: 10m
        labels: {severity: warning} # as upgrade-unattended
        annotations:
          summary: "An upgrade of root {{ $labels.root }} has stopped half way"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdupgradestopped

      - alert: RootdUpgradeFailed
        expr: >-
          max by (root) (rootd_operation_failed) == 1
          and time() - max by (root) (rootd_operation_step_timestamp_seconds) < 24 * 3600
        for: 1m
        labels: {severity: warning} # as upgrade-failed
        annotations:
          summary: "An upgrade of root {{ $labels.root }} was taken back"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdupgradefailed

      - alert: RootdVersionsDiffer
        expr: count by (root) (count by (root, version) (rootd_build_info)) > 1
        for: 6h
        labels: {severity: warning} # as versions-differ
        annotations:
          summary: "Servers of root {{ $labels.root }} run different versions"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdversionsdiffer

      - alert: RootdLeftDrained
        expr: rootd_draining == 1
        for: 6h
        labels: {severity: warning} # as member-drained
        annotations:
          summary: "{{ $labels.instance }} has been drained for six hours"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdleftdrained

      - alert: RootdLinkUsesTCP
        expr: rootd_link_tcp == 1
        for: 15m
        labels: {severity: warning} # as link-blocked
        annotations:
          summary: "UDP from {{ $labels.instance }} to {{ $labels.member }} is blocked"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdlinkusestcp

      - alert: RootdPacketsDropped
        expr: >-
          sum without (listen) (rate(rootd_socket_overflow_packets_total[5m])) > 0.01 * rate(rootd_received_packets_total[5m])
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} loses more than 1 % of the packets that arrive"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdpacketsdropped

      - alert: RootdNewDevicesWait
        expr: rate(rootd_newcomer_dropped_packets_total[5m]) + rate(rootd_rekey_dropped_packets_total[5m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot check devices as fast as they arrive"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdnewdeviceswait

      - alert: RootdPoolExhausted
        expr: max by (root) (increase(rootd_network_log_total{what="exhausted"}[1h])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Devices of root {{ $labels.root }} get no IP address"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdpoolexhausted

      - alert: RootdServiceTargetOut
        expr: rootd_network_service_targets{state="out"} > 0
        for: 10m
        labels: {severity: warning} # as service-target-down
        annotations:
          summary: "A target of a service does not answer {{ $labels.instance }}"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdservicetargetout

      - alert: RootdUpstreamSilent
        expr: max by (root) (rootd_upstream_roots{state="silent"}) > 0 unless max by (root) (rootd_upstream_roots{state="answers"}) > 0
        for: 5m
        labels: {severity: critical} # as upstream-silent
        annotations:
          summary: "No foreign root answers root {{ $labels.root }}"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdupstreamsilent

      - alert: RootdUpstreamCollision
        expr: max by (root) (rootd_upstream_roots{state="collision"}) > 0
        for: 1m
        labels: {severity: critical} # as upstream-collision
        annotations:
          summary: "A foreign root knows an address of root {{ $labels.root }} with another key"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdupstreamcollision

      - alert: RootdPortalCertificateExpires
        expr: rootd_certificates_expiring > 0
        for: 15m
        labels: {severity: warning} # as portal-certificate-expiring
        annotations:
          summary: "A certificate of the portal of {{ $labels.instance }} is about to expire"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdportalcertificateexpires

      - alert: RootdGatewayDown
        expr: max by (root) (rootd_network_gateways{state="down"}) > 0
        for: 1m
        labels: {severity: warning} # as gateway-down
        annotations:
          summary: "Gateways of root {{ $labels.root }} are down: {{ $value }}"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdgatewaydown

      - alert: RootdPagesUnreached
        expr: rootd_pages_unreached > 0
        for: 15m
        labels: {severity: critical} # as portal-unreached
        annotations:
          summary: "Devices cannot reach the portal of {{ $labels.instance }}"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdpagesunreached

      # All problems that have no alert above, also those of later versions.
      - alert: RootdProblem
        expr: >-
          max by (root, code, severity) (rootd_problem{severity!="info",
          code!~"catching-up|fenced|log-outdated|start-unconfirmed|no-leader|member-down|endpoint-unreached|log-halted|state-differs",
          code!~"member-repaired|log-unwritable|member-certificate|backups-off|backup-overdue|backup-second-history",
          code!~"backup-behind|second-cluster-down|second-cluster-unwell|second-cluster-differs|upgrade-unattended|upgrade-failed",
          code!~"versions-differ|member-drained|link-blocked|service-target-down|upstream-silent|upstream-collision",
          code!~"portal-certificate-expiring|gateway-down|portal-unreached"}) > 0
        for: 15m
        annotations:
          summary: "Root {{ $labels.root }} has the problem {{ $labels.code }}"
          runbook_url: https://github.com/rootd/rootd/blob/main/docs/problems.md#rootdproblem
