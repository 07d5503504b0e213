# Alert rules for Prometheus. Name this file under rule_files in prometheus.yml.
groups:
  - name: anneal
    rules:
      # A target is a node if the name of its job says so, or if it has given a node's metrics within a day.
      - alert: AnnealNotScraped
        expr: up{job=~"(?i).*anneal.*"} == 0 or (up == 0 and on (job, instance) last_over_time(anneal_process_id[1d]))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}, so its other alerts are silent"
          description: The node is down or cannot be reached, or the password is wrong. The page Targets of Prometheus shows the error.
      - alert: AnnealNoNodes
        expr: absent(anneal_process_id)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has metrics of no node
          description: All nodes are down, or service discovery finds none.
      - alert: AnnealCutOff
        expr: anneal_peer_heard == 0 and on (instance, node) anneal_peer_up == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.address }}, which others reach"
          description: Both keep taking writes, and merge them when the partition heals. Look at the network between them.
      - alert: AnnealNodeSilent
        expr: anneal_peer_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No node reaches {{ $labels.address }}"
          description: If it will not come back, send ANNEAL FORGET with its id to another node.
      - alert: AnnealDataMissing
        expr: min_over_time(anneal_peer_missing_writes[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lacked writes of {{ $labels.address }} for 5 minutes"
      - alert: AnnealRegionBehind
        expr: anneal_region_behind_seconds > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanize }} s behind region {{ $labels.region }}"
          description: >-
            Its clients may read keys that were changed or deleted there.
            {{ with printf "anneal_region_received_bytes_per_second{instance=%q,region=%q}" $labels.instance $labels.region | query -}}
            It receives {{ . | first | value | humanize }}B/s from there{{ end }}
            {{ with printf "anneal_region_sent_bytes_per_second{instance=%q,region=%q}" $labels.instance $labels.region | query -}}
            and sends {{ . | first | value | humanize }}B/s.{{ end }}
            Look for a partition, or a link that is full.
      - alert: AnnealValuesMissing
        expr: anneal_missing_values > 100
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} values left to fetch"
          description: Reads of these keys wait or miss. The link to another region is too slow for the large values, or their holder is down.
      # A leaf that keeps losing its connection is online for moments.
      - alert: AnnealLeafOffline
        expr: avg_over_time(anneal_upstream_online[2m]) < 0.5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The leaf {{ $labels.instance }} has no upstream, so it refuses writes and misses"
          description: It serves its copies as long as leaf-stale-ms allows. INFO leaf shows the last error.
      - alert: AnnealLeafStale
        expr: (anneal_upstream_silent_seconds > 5 and anneal_upstream_online == 1) or anneal_leaves_stale_max_seconds > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A connected leaf is {{ $value | humanize }} s behind, says {{ $labels.instance }}"
          description: ANNEAL LEAVES on the member names it. Look for a link that is full, or a member that is overloaded.
      - alert: AnnealLeafUpstreamBehind
        expr: increase(anneal_upstream_behind_refusals_total[3m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leaf {{ $labels.instance }} refuses keys, because its upstream lacks writes that it has seen"
          description: INFO leaf names the node that made them. Start it again, or send ANNEAL FORGET with its id to a member.
      - alert: AnnealLeavesDropped
        expr: increase(anneal_leaves_dropped_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps disconnecting leaves"
          description: Its log file names them, with the reason.
      - alert: AnnealContentDiffers
        expr: increase(anneal_gossip_audit_mismatches_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} had the same writes as another node, and other data"
          description: The node has repaired it. It is a bug, or the memory of a machine is damaged. Please report it.
      - alert: AnnealDiskFails
        expr: anneal_aof_last_write_status == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its write-ahead log, and refuses writes"
      # After a failure the node tries again, and may succeed for some seconds each time.
      - alert: AnnealSsdFails
        expr: max_over_time(anneal_ssd_failed[2m]) == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its SSD, so it evicts keys or refuses writes when its memory is full"
          description: Its log file names the error. Make room on the disk, or replace it. The node tries again by itself.
      - alert: AnnealSsdFull
        expr: max_over_time(anneal_ssd_full[2m]) == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "The SSD files of {{ $labels.instance }} are full, and nothing can make room in them"
          description: Writes may get the error OOM. Delete keys, set a maxmemory-policy that evicts, or restart with a larger ssd-max-size.
      - alert: AnnealSsdDamaged
        expr: increase(anneal_ssd_damaged_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found records on its SSD that cannot be read"
          description: It fetches their values from a peer or the object store. evicted_keys_lost counts those that neither has. Check the disk.
      - alert: AnnealNoLeader
        expr: anneal_decided_available == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No Raft leader is reachable from {{ $labels.instance }}, so its commands on decided keys fail"
          description: ANNEAL VOTERS shows which voters the node reaches. Bring back a majority of them. Other keys are served meanwhile.
      - alert: AnnealVoterDown
        expr: anneal_decided_voters - anneal_decided_voters_up > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} misses {{ $value }} of the voters"
          description: A voter is unreachable, has lost its disk, or cannot write it. If it will not come back, send ANNEAL VOTER REPLACE.
      - alert: AnnealVoterLags
        expr: anneal_decided_lag > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A voter lacks {{ $value }} entries of the leader's Raft log, says {{ $labels.instance }}"
          description: ANNEAL VOTERS names it. Its disk or its network is too slow, and decided keys will wait for it if another voter fails.
      - alert: AnnealVoterDiskSlow
        expr: anneal_decided_sync_seconds > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A voter needs {{ $value }} s to sync its Raft log, says {{ $labels.instance }}"
          description: The dashboard names it. Commands on decided keys wait for the disks of a majority. Give it a faster disk.
      - alert: AnnealVoterFull
        expr: anneal_decided_voters_full > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} of the voters have reached maxmemory, says {{ $labels.instance }}"
          description: A full voter grows beyond maxmemory while another one leads. When no voter has room, writes to decided keys fail. Raise maxmemory.
      - alert: AnnealVoterOptionsDiffer
        expr: anneal_decided_options_differ == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A voter has other decided-keys or decided-databases than {{ $labels.instance }}"
          description: The keys that are decided change only when all voters have the same options. Set them alike on all nodes.
      - alert: AnnealGroupDown
        expr: anneal_groups_down > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches no node of {{ $value }} of the groups, so its commands on their keys fail"
          description: ANNEAL GROUPS names them. Start their nodes, or look at the network. Keys of other groups are served meanwhile.
      - alert: AnnealNoSlots
        expr: anneal_groups_have_slots == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows of no group with slots, and serves no keys"
          description: Its log file says what the slots wait for. A new cluster needs as many groups as the option groups says.
      # A move that fails again and again does not wait during each new attempt.
      - alert: AnnealMoveWaits
        expr: max_over_time(anneal_groups_moves_waiting[2m]) > 0 and anneal_groups_slots_to_move > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Slots cannot move between groups, says {{ $labels.instance }}"
          description: ANNEAL GROUPS says what they wait for. The migration then resumes automatically.
      - alert: AnnealObjectStoreBehind
        expr: anneal_object_store_behind_seconds > 60 or anneal_decided_store_behind_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Writes of {{ $labels.instance }} are not in the object store yet, since {{ $value }} s"
          description: They are lost if all nodes are lost now. INFO persistence shows the last failure.
      - alert: AnnealObjectStoreNeedsCheckpoint
        expr: anneal_object_store_shards_behind > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The object store must catch up on {{ $value }} shards of {{ $labels.instance }}"
          description: More writes waited than fit into memory. A restore lacks the keys that they changed until a node with all values has stored them.
      - alert: AnnealClockWrong
        expr: abs(anneal_clock_offset_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value }} s"
          description: Keys still expire on time while most clocks are right. Look at its NTP client.
      - alert: AnnealKeepsExpiredKeys
        expr: anneal_removes_expired == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} hides expired keys but does not remove them, because it knows too few clocks"
      - alert: AnnealExpiresKeysEarly
        expr: increase(anneal_expired_keys_early_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks memory, and removes expired keys whose TTL another node may have extended"
          description: ANNEAL NODES shows which member is unreachable. Bring it back, or send ANNEAL FORGET with its id if it is lost for good.
      - alert: AnnealRefused
        expr: anneal_refused == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster is full, and refuses {{ $labels.instance }}, which serves no clients"
      - alert: AnnealClientsNearLimit
        expr: anneal_connected_clients > 0.9 * anneal_maxclients
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} clients, and will soon refuse more"
      - alert: AnnealCertificateExpires
        expr: anneal_tls_certificate_left_seconds / 86400 < 14 and anneal_tls_enabled == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} has {{ $value | humanize }} days left"
          description: Renew tls-cert-file and tls-key-file. If they are renewed already, see the log file, or send SIGHUP.
      - alert: AnnealUnhealthy
        expr: anneal_health_critical > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} fails commands, or cannot save its data"
          description: ANNEAL DOCTOR, the dashboard and the log file say what is wrong, and what to do.
      - alert: AnnealDegraded
        expr: anneal_health_warnings > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} health warnings"
          description: ANNEAL DOCTOR, the dashboard and the log file say what is wrong, and what to do.
      - alert: AnnealDoctor
        expr: anneal_doctor_findings > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "ANNEAL DOCTOR has {{ $value }} findings on {{ $labels.instance }}"
          description: The command, the dashboard and the log file say what is risky, and which lines of configuration fix it.
      - alert: AnnealSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(anneal_command_seconds_bucket[5m]))) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 latency of commands on {{ $labels.instance }} is {{ $value }} s"
