# Prometheus alert rules for a roundel ring that is scraped as the job "roundel".
# docs/operating/home-automation.md explains how to install them.
groups:
  - name: roundel
    rules:
      - alert: RoundelBoardUnreachable
        expr: up{job="roundel"} == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          description: Check the board's power and network. For a private ring, also check the token.

      # A board that cannot collect its state in time leaves those metrics out.
      - alert: RoundelBoardUnresponsive
        expr: up{job="roundel"} == 1 unless roundel_members{job="roundel"}
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is running but does not report its state."
          description: Run `roundel doctor` on the board. Its SD card may be failing.

      - alert: RoundelMemberOffline
        expr: max by (job) (roundel_members{job="roundel"} - roundel_members_alive{job="roundel"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Offline boards in the ring: {{ $value }}."
          description: Run `roundel nodes` to see which, then check their power and network.

      - alert: RoundelBoardRestarting
        expr: changes(roundel_boot{job="roundel"}[30m]) >= 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps restarting."
          description: Check its power supply, and run `roundel doctor` on the board.

      - alert: RoundelUnderReplicated
        expr: roundel_under_replicated{job="roundel"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Items with too few replicas on {{ $labels.instance }}: {{ $value }}."
          description: Do not unplug this board. Run `roundel status` to find the cause.

      - alert: RoundelBoardDiskless
        expr: roundel_diskless{job="roundel"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is running without storage."
          description: The board stores no replicas. Replace its SD card or disk.

      # Damage found at startup is counted before the first scrape, so increase() can miss it.
      - alert: RoundelStoreDamaged
        expr: >-
          increase(roundel_store_corrupt_total{job="roundel"}[1h]) > 0
          or increase(roundel_logs_damaged_total{job="roundel"}[1h]) > 0
          or (roundel_logs_damaged_total{job="roundel"} > 0 and roundel_uptime_seconds{job="roundel"} < 3600)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} found damage in its store."
          description: Run `roundel status` on the board. If this happens again, replace its SD card.

      - alert: RoundelDiskSpaceLow
        expr: roundel_store_free_bytes{job="roundel"} < 1.5 * 2^30 and roundel_diskless{job="roundel"} == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B free."
          description: Free some space before the board starts to refuse puts.

      # Gets are left out, because a get of a missing key counts as an error.
      - alert: RoundelPutsFailing
        expr: >-
          sum by (job, instance) (rate(roundel_operations_total{job="roundel", operation="put", outcome="error"}[5m]))
          / sum by (job, instance) (rate(roundel_operations_total{job="roundel", operation="put"}[5m])) > 0.1
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the puts on {{ $labels.instance }} fail."
          description: Run `roundel status` on the board to find the cause.

      - alert: RoundelProblemReported
        expr: roundel_problems{job="roundel"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports a problem."
          description: Open the board's web page or run `roundel status` to see what to do.
