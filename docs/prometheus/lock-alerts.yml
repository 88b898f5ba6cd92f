# Prometheus alert rules for locks. docs/guide/operations.md explains them.
groups:
  - name: locks
    rules:
      # The first half covers waiters without a timeout: during an outage they retry, and return no error.
      - alert: LockAcquisitionsFailing
        expr: |
          sum without (operation) (
            increase(lock_backend_errors_total{operation="acquire"}[5m]) >= 5
            > 0.1 * increase(lock_backend_request_duration_seconds_count{operation="acquire"}[5m])
          )
          or
          sum without (outcome) (increase(lock_acquisitions_total{outcome=~"unavailable|error"}[5m]))
            > 0.1 * sum without (outcome) (increase(lock_acquisitions_total[5m]))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot acquire locks"
          description: The service is unavailable, or the requests are rejected. Run lockctl doctor, and read the log.

      - alert: LockExtensionsFailing
        expr: |
          sum without (outcome) (increase(lock_extensions_total{outcome="failed"}[5m]))
            > 0.05 * sum without (outcome) (increase(lock_extensions_total[5m]))
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot extend its leases"
          description: It can lose a lock after half of the TTL. Check the lock service and the network.

      # Closing the client is a regular shutdown.
      - alert: LockLost
        expr: increase(lock_losses_total{reason!="closed"}[5m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} lost a lock ({{ $labels.reason }})"
          description: The work may be partly done, or may have overlapped with another holder. See the lock.lost event.

      # Set the threshold above your longest job, and exclude the locks of leaders.
      - alert: LockHeldTooLong
        expr: lock_oldest_held_age_seconds > 3600
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has held a lock for {{ $value | humanizeDuration }}"
          description: The holder may be stuck. lockctl list shows all holders.
