# promtool test rules alerts_test.yml: each alert fires for its fault, and none fires during an upgrade.
# Time starts at 0, with one value a minute.
rule_files: [alerts.yml]
tests:
  - name: RootdUnreachable
    interval: 1m
    input_series:
      - series: 'up{job="rootd",root="r",instance="fra1"}'
        values: 0x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdUnreachable"}', value: 1}]

  - name: RootdNotReady
    interval: 1m
    input_series:
      - series: 'rootd_ready{job="rootd",root="r",instance="fra1"}'
        values: 0x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdNotReady"}', value: 1}]

  - name: RootdPortalCertificateExpires
    interval: 1m
    input_series:
      - series: 'rootd_certificates_expiring{job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdPortalCertificateExpires"}', value: 1}]

  - name: RootdProblem
    interval: 1m
    input_series:
      - series: 'rootd_problem{code="webhook-failing",severity="warning",job="rootd",root="r",instance="fra1"}'
        values: 1x400
      - series: 'rootd_problem{code="webhook-failing",severity="warning",job="rootd",root="r",instance="ams1"}'
        values: 1x400
      - series: 'rootd_problem{code="member-down",severity="critical",job="rootd",root="r",instance="fra1"}'
        values: 1x400
      - series: 'rootd_problem{code="upgrade-running",severity="info",job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname, code, severity) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdProblem",code="webhook-failing",severity="warning"}', value: 1}]

  - name: RootdGatewayDown
    interval: 1m
    input_series:
      - series: 'rootd_network_gateways{state="down",job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdGatewayDown"}', value: 1}]

  - name: RootdPagesUnreached
    interval: 1m
    input_series:
      - series: 'rootd_pages_unreached{job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdPagesUnreached"}', value: 1}]

  - name: RootdNoLeader
    interval: 1m
    input_series:
      - series: 'rootd_log_has_leader{job="rootd",root="r",instance="fra1"}'
        values: 0x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdNoLeader"}', value: 1}]

  - name: RootdMemberDown
    interval: 1m
    input_series:
      - series: 'rootd_members{status="down",job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdMemberDown"}', value: 1}]

  - name: RootdEndpointUnreached
    interval: 1m
    input_series:
      - series: 'rootd_endpoint_unreached{member="ams1",address="203.0.113.2:9993",job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdEndpointUnreached"}', value: 1}]

  - name: RootdLogHalted
    interval: 1m
    input_series:
      - series: 'rootd_log_halted{job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdLogHalted"}', value: 1}]

  - name: RootdStateDiffers
    interval: 1m
    input_series:
      - series: 'rootd_state_hash_mismatch{job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdStateDiffers"}', value: 1}]

  - name: RootdMemberRepaired
    interval: 1m
    input_series:
      - series: 'rootd_member_repair{job="rootd",root="r",instance="fra1",member="ams1",cause="state_differs"}'
        values: 1x400
      - series: 'rootd_member_repair{job="rootd",root="r",instance="ams1",member="ams1",cause="state_differs"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdMemberRepaired",member="ams1"}', value: 1}]

  - name: RootdDiskHangs
    interval: 1m
    input_series:
      - series: 'rootd_log_pending_write_seconds{job="rootd",root="r",instance="fra1"}'
        values: 10+60x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdDiskHangs"}', value: 1}]

  - name: RootdCertificateExpires
    interval: 1m
    input_series:
      - series: 'rootd_certificate_expires_seconds{job="rootd",root="r",instance="fra1"}'
        values: 300000x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdCertificateExpires"}', value: 1}]

  - name: RootdNoBackups
    interval: 1m
    input_series:
      - series: 'rootd_backup_timestamp_seconds{job="rootd",root="r",instance="fra1"}'
        values: -200000x400
      - series: 'rootd_backup_scheduled{job="rootd",root="r",instance="fra1"}'
        values: 0x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdNoBackups"}', value: 1}]

  - name: RootdBackupOverdue
    interval: 1m
    input_series:
      - series: 'rootd_backup_overdue{job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdBackupOverdue"}', value: 1}]

  - name: RootdBackupUnchecked
    interval: 1m
    input_series:
      - series: 'rootd_backup_checked_timestamp_seconds{job="rootd",root="r",instance="fra1",kind="store",copy="s3://b"}'
        values: 60x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdBackupUnchecked"}', value: 1}]

  - name: RootdBackupSecondHistory
    interval: 1m
    input_series:
      - series: 'rootd_backup_second_histories{job="rootd",root="r",instance="fra1",kind="store",copy="s3://b"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdBackupSecondHistory"}', value: 1}]

  - name: RootdBackupBehind
    interval: 1m
    input_series:
      - series: 'rootd_backup_behind_seconds{job="rootd",root="r",instance="fra1"}'
        values: 600x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdBackupBehind"}', value: 1}]

  - name: RootdSecondClusterDown
    interval: 1m
    input_series:
      - series: 'rootd_partner{job="rootd",root="r",instance="fra1"}'
        values: 1x400
      - series: 'rootd_partner_up{job="rootd",root="r",instance="fra1"}'
        values: 0x400
      - series: 'rootd_partner_problems{job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdSecondClusterDown"}', value: 1}]

  - name: RootdSecondClusterUnwell
    interval: 1m
    input_series:
      - series: 'rootd_partner{job="rootd",root="r",instance="fra1"}'
        values: 1x400
      - series: 'rootd_partner_up{job="rootd",root="r",instance="fra1"}'
        values: 1x400
      - series: 'rootd_partner_problems{job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdSecondClusterUnwell"}', value: 1}]

  - name: RootdUpgradeStopped
    interval: 1m
    input_series:
      - series: 'rootd_operation_running{job="rootd",root="r",instance="fra1"}'
        values: 1x400
      - series: 'rootd_operation_step_timestamp_seconds{job="rootd",root="r",instance="fra1"}'
        values: 0x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 140m
        exp_samples: [{labels: '{alertname="RootdUpgradeStopped"}', value: 1}]

  - name: RootdUpgradeFailed
    interval: 1m
    input_series:
      - series: 'rootd_operation_failed{job="rootd",root="r",instance="fra1"}'
        values: 1x1500
      - series: 'rootd_operation_step_timestamp_seconds{job="rootd",root="r",instance="fra1"}'
        values: 0x1500
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="RootdUpgradeFailed"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1450m
        exp_samples: []

  - name: RootdVersionsDiffer
    interval: 1m
    input_series:
      - series: 'rootd_build_info{version="0.2.0",job="rootd",root="r",instance="fra1"}'
        values: 1x400
      - series: 'rootd_build_info{version="0.3.0",job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 370m
        exp_samples: [{labels: '{alertname="RootdVersionsDiffer"}', value: 1}]

  - name: RootdLeftDrained
    interval: 1m
    input_series:
      - series: 'rootd_draining{job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 370m
        exp_samples: [{labels: '{alertname="RootdLeftDrained"}', value: 1}]

  - name: RootdLinkUsesTCP
    interval: 1m
    input_series:
      - series: 'rootd_link_tcp{member="ams1",job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdLinkUsesTCP"}', value: 1}]

  - name: RootdPacketsDropped
    interval: 1m
    input_series:
      - series: 'rootd_socket_overflow_packets_total{listen="0.0.0.0:9993",job="rootd",root="r",instance="fra1"}'
        values: 0+6000x400
      - series: 'rootd_received_packets_total{job="rootd",root="r",instance="fra1"}'
        values: 0+60000x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdPacketsDropped"}', value: 1}]

  - name: RootdNewDevicesWait
    interval: 1m
    input_series:
      - series: 'rootd_newcomer_dropped_packets_total{job="rootd",root="r",instance="fra1"}'
        values: 0+600x400
      - series: 'rootd_rekey_dropped_packets_total{job="rootd",root="r",instance="fra1"}'
        values: 0x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdNewDevicesWait"}', value: 1}]

  - name: RootdPoolExhausted
    interval: 1m
    input_series:
      - series: 'rootd_network_log_total{what="exhausted",job="rootd",root="r",instance="fra1"}'
        values: 0+1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdPoolExhausted"}', value: 1}]

  - name: RootdServiceTargetOut
    interval: 1m
    input_series:
      - series: 'rootd_network_service_targets{state="out",job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdServiceTargetOut"}', value: 1}]

  - name: RootdUpstreamSilent
    interval: 1m
    input_series:
      - series: 'rootd_upstream_roots{state="silent",job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdUpstreamSilent"}', value: 1}]

  - name: RootdUpstreamCollision
    interval: 1m
    input_series:
      - series: 'rootd_upstream_roots{state="collision",job="rootd",root="r",instance="fra1"}'
        values: 1x400
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="RootdUpstreamCollision"}', value: 1}]

  - name: an upgrade of two members, each drained, away for two minutes, and catching up
    interval: 1m
    input_series:
      - series: 'up{job="rootd",root="r",instance="fra1"}'
        values: 1x10 0 0 1x50
      - series: 'rootd_ready{job="rootd",root="r",instance="fra1"}'
        values: 1x10 stale _ 0 1x50
      - series: 'rootd_log_has_leader{job="rootd",root="r",instance="fra1"}'
        values: 1x9 0 stale _ 0 1x50
      - series: 'rootd_draining{job="rootd",root="r",instance="fra1"}'
        values: 0x5 1x4 stale _ 1 0x50
      - series: 'rootd_members{status="down",job="rootd",root="r",instance="fra1"}'
        values: 0x10 1 1 1 0x16 1 1 1 0x30
      - series: 'rootd_build_info{version="0.2.0",job="rootd",root="r",instance="fra1"}'
        values: 1x10 stale
      - series: 'rootd_build_info{version="0.3.0",job="rootd",root="r",instance="fra1"}'
        values: _x13 1x50
      - series: 'rootd_operation_running{job="rootd",root="r",instance="fra1"}'
        values: 0x4 1x35 0x20
      - series: 'rootd_operation_step_timestamp_seconds{job="rootd",root="r",instance="fra1"}'
        values: 0x4 300+60x35 2400x20
      - series: 'rootd_backup_scheduled{job="rootd",root="r",instance="fra1"}'
        values: 1x60
      - series: 'rootd_backup_timestamp_seconds{job="rootd",root="r",instance="fra1"}'
        values: 0x60
      - series: 'rootd_newcomer_dropped_packets_total{job="rootd",root="r",instance="fra1"}'
        values: 0x60
      - series: 'rootd_rekey_dropped_packets_total{job="rootd",root="r",instance="fra1"}'
        values: 0x10 stale _ 500 900x50
      - series: 'up{job="rootd",root="r",instance="ams1"}'
        values: 1x30 0 0 1x30
      - series: 'rootd_ready{job="rootd",root="r",instance="ams1"}'
        values: 1x30 stale _ 0 1x30
      - series: 'rootd_log_has_leader{job="rootd",root="r",instance="ams1"}'
        values: 1x29 0 stale _ 0 1x30
      - series: 'rootd_draining{job="rootd",root="r",instance="ams1"}'
        values: 0x25 1x4 stale _ 1 0x30
      - series: 'rootd_members{status="down",job="rootd",root="r",instance="ams1"}'
        values: 0x10 1 1 1 0x16 1 1 1 0x30
      - series: 'rootd_build_info{version="0.2.0",job="rootd",root="r",instance="ams1"}'
        values: 1x30 stale
      - series: 'rootd_build_info{version="0.3.0",job="rootd",root="r",instance="ams1"}'
        values: _x33 1x30
      - series: 'rootd_operation_running{job="rootd",root="r",instance="ams1"}'
        values: 0x4 1x35 0x20
      - series: 'rootd_operation_step_timestamp_seconds{job="rootd",root="r",instance="ams1"}'
        values: 0x4 300+60x35 2400x20
      - series: 'rootd_backup_scheduled{job="rootd",root="r",instance="ams1"}'
        values: 1x60
      - series: 'rootd_backup_timestamp_seconds{job="rootd",root="r",instance="ams1"}'
        values: 0x60
      - series: 'rootd_newcomer_dropped_packets_total{job="rootd",root="r",instance="ams1"}'
        values: 0x60
      - series: 'rootd_rekey_dropped_packets_total{job="rootd",root="r",instance="ams1"}'
        values: 0x30 stale _ 500 900x30
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[60m])
        eval_time: 60m
        exp_samples: []
