# Alerts for /etc/prometheus/paasmaker-alerts.yml; `critical` is for now, `warning` for today.
# They expect the jobs of scrape.yml: one for each cluster, with a name that begins with `paasmaker`.
groups:
  - name: paasmaker
    rules:
      - alert: PaasmakerNodeSilent
        expr: up{job=~"paasmaker.*"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.instance }} does not answer. See whether the machine runs and the network leads there; then
            `systemctl status paasmaker` on it. Its applications are started elsewhere meanwhile.
          manual: docs/operations/troubleshooting.md#a-node-or-the-cluster-has-a-problem

      - alert: PaasmakerTokenRefused
        expr: max by (job) (pm_scrape_token_refused) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            The token of this job was revoked, has expired or lacks a role for the cluster, so its series no longer name
            applications. Create another with `pm user token create NAME --role viewer --whole-cluster`,
            and put it into `credentials_file`.
          manual: docs/operations/monitoring.md#metrics-and-alerts

      - alert: PaasmakerNodeDown
        expr: max by (job) (pm_pacemaker_nodes{state="down"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $value }} nodes are down: the pacemakers hear nothing from them. `pm node list` names them. Start their
            agents, or `pm node remove` those that do not come back.
          manual: docs/operations/nodes.md#taking-a-machine-out

      - alert: PaasmakerRoleNotRunning
        expr: pm_role_running == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            The {{ $labels.role }} of {{ $labels.instance }} does not run, though its agent does. Its pm.log says why.
          manual: docs/operations/troubleshooting.md#a-node-or-the-cluster-has-a-problem

      - alert: PaasmakerNoLeader
        expr: max by (job) (pm_pacemaker_raft_has_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            No pacemaker leads. Applications go on, and nothing can be changed: neither deployed nor moved from a machine
            that dies. Bring the other pacemakers back; `pm cluster status` says how many are needed.
          manual: docs/operations/disasters.md#the-majority-is-lost-for-good

      - alert: PaasmakerNodeCutOff
        expr: pm_heart_silence_seconds > 60 or pm_router_table_age_seconds > 120
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} has not heard from any pacemaker for {{ $value | humanizeDuration }}, and goes on with what it has. See
            whether it reaches port 4250 of the pacemakers.
          manual: docs/operations/troubleshooting.md#a-node-or-the-cluster-has-a-problem

      - alert: PaasmakerInstancesMissing
        expr: >-
          max by (job) (
            sum by (job, instance) (pm_pacemaker_instances_wanted)
            - sum by (job, instance) (pm_pacemaker_instances_running)
          ) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $value }} instances that are wanted do not run. `pm status` shows of which application, and
            `pm why APP` the reason: they crash, or no node can take them.
          manual: docs/operations/nodes.md#where-instances-are-placed

      - alert: PaasmakerRequestsFail
        expr: >-
          sum by (job) (rate(pm_router_requests_total{class="5xx"}[5m]))
          / sum by (job) (rate(pm_router_requests_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of the requests to applications are answered with 5xx. `router/access.log`
            names the application, `pm logs APP` has what it says.
          manual: docs/operations/troubleshooting.md#visitors-get-errors

      - alert: PaasmakerDiskLow
        expr: pm_disk_free_bytes / pm_disk_size_bytes < 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left. Make room, or give it a larger
            one.
          manual: docs/operations/troubleshooting.md#a-disk-is-full

      - alert: PaasmakerDiskFull
        expr: pm_disk_free_bytes < 500e6
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B left. Soon it takes no packages, and a
            pacemaker no changes. Make room, nothing else is needed.
          manual: docs/operations/troubleshooting.md#a-disk-is-full

      - alert: PaasmakerDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(pm_pacemaker_raft_flush_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            The disk of pacemaker {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a write, and every change
            waits for it. See what else writes there, and whether the disk is failing.
          manual: docs/operations/nodes.md#more-machines

      # Renewed when a third of its life is left, a month as a rule. Of shorter ones, take a sixth of their life.
      - alert: PaasmakerHostnameCertificateEnds
        expr: min by (job) (pm_router_certificate_expires_timestamp_seconds) - time() < 10 * 24 * 3600
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: >-
            The certificate of a hostname ends in {{ $value | humanizeDuration }}, and browsers will refuse the page then.
            `pm cluster status` names it, and says why there is no newer one.
          manual: docs/applications/domains.md#certificates

      # Renewed when 12 of its 24 hours have passed. With another --certificate-ttl, take a quarter of that.
      - alert: PaasmakerCertificateEnds
        expr: pm_certificate_end_timestamp_seconds - time() < 6 * 3600
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: >-
            The certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }} and was not renewed. Its pm.log
            says why.
          manual: docs/reference/configuration.md#certificates-of-nodes

      - alert: PaasmakerClockWrong
        expr: abs(pm_clock_difference_seconds) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            The clock of {{ $labels.instance }} differs by {{ $value | humanizeDuration }} from that of the pacemaker that
            leads. Let both machines have NTP.
          manual: docs/reference/metrics.md#crons

      - alert: PaasmakerCronsFail
        expr: max by (job) (pm_pacemaker_crons_failing) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $value }} crons have failed three times in a row or more. `pm status` names them, `pm why APP` says how.
          manual: docs/reference/metrics.md#crons

      - alert: PaasmakerCronsMissed
        expr: sum by (job) (increase(pm_pacemaker_cron_runs_total{outcome="missed"}[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: >-
            Crons were not run at their time, because no pacemaker led then, or the leader's clock was set. `pm cron history
            APP` lists them, and `pm cron run` makes one up.
          manual: docs/reference/metrics.md#crons

      - alert: PaasmakerCronsLate
        expr: >-
          histogram_quantile(0.99, sum by (job, le) (rate(pm_pacemaker_cron_lateness_seconds_bucket[15m]))) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            Crons run {{ $value | humanizeDuration }} late. The leader's disk or processor is too slow, or more is due in
            one second than is possible.
          manual: docs/reference/metrics.md#crons

      # Failed ones are tried again after an hour.
      - alert: PaasmakerBackupsFail
        expr: max by (job) (pm_pacemaker_backups_failing) > 0
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: >-
            The last backup of {{ $value }} databases or directories failed, or is overdue. `pm cluster status` names them,
            with the reason and the command that tries again.
          manual: docs/data/backups.md#schedules
