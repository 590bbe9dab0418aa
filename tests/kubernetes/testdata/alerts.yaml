# Cases for "promtool test rules". rules.yaml has the rules that the chart renders, and the series have the
# labels that the Prometheus Operator gives them.
rule_files: [rules.yaml]
tests:
  - name: all pods are gone, so there is no target
    interval: 1m
    input_series:
      - {series: 'up{job="dynamo",namespace="shop",instance="a",pod="a"}', values: 1 1 1 stale}
      - {series: 'up{job="dynamo",namespace="other",instance="a",pod="a"}', values: 1+0x20}
    promql_expr_test:
      - expr: &firing count by (alertname, keyspace, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: &quorumLost [{labels: '{alertname="DynamoQuorumLost",severity="critical"}', value: 1}]

  - name: one of three pods is gone, and after 10 minutes another
    interval: 1m
    input_series:
      - &up {series: 'up{job="dynamo",namespace="shop",instance="a",pod="a"}', values: 1+0x2000}
      - {series: 'dynamo_member_reachable{job="dynamo",namespace="shop",instance="a",pod="a",member="a"}', values: 1+0x20}
      - {series: 'dynamo_member_reachable{job="dynamo",namespace="shop",instance="a",pod="a",member="b"}', values: 1+0x9 0+0x10}
      - {series: 'dynamo_member_reachable{job="dynamo",namespace="shop",instance="a",pod="a",member="c"}', values: 0+0x20}
    promql_expr_test:
      - expr: &critical count by (alertname, severity) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 9m
        exp_samples: []
      - {expr: *critical, eval_time: 13m, exp_samples: *quorumLost}

  - name: the disk of b hangs for one scrape, and later for minutes, during which b is scraped only at first
    interval: 1m
    input_series:
      - *up
      - {series: 'dynamo_member_disk_hung{job="dynamo",namespace="shop",instance="a",pod="a",member="a"}', values: 0+0x20}
      - {series: 'dynamo_member_disk_hung{job="dynamo",namespace="shop",instance="a",pod="a",member="b"}', values: 0 1 0 0 0 1+0x5 0+0x9}
      - {series: 'dynamo_member_disk_hung{job="dynamo",namespace="shop",instance="b",pod="b",member="b"}', values: 0 1 0 0 0 1 1 stale}
    promql_expr_test:
      - expr: &byMember count by (alertname, member, severity) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: *byMember
        eval_time: 6m
        exp_samples: &diskHung [{labels: '{alertname="DynamoDiskHung",member="b",severity="critical"}', value: 1}]
      - {expr: *byMember, eval_time: 9m, exp_samples: *diskHung}
      - {expr: *byMember, eval_time: 12m, exp_samples: []}

  - name: b is slow for one scrape, and later for three minutes
    interval: 1m
    input_series:
      - *up
      - {series: 'dynamo_member_slow{job="dynamo",namespace="shop",instance="a",pod="a",member="b"}', values: 0 1 0 0 0 1 1 1 0+0x9}
      - {series: 'dynamo_member_slow{job="dynamo",namespace="shop",instance="b",pod="b",member="b"}', values: 0 1 0 0 0 1 1 1 0+0x9}
    promql_expr_test:
      - {expr: *byMember, eval_time: 2m, exp_samples: []}
      - expr: *byMember
        eval_time: 6m
        exp_samples: [{labels: '{alertname="DynamoNodeSlow",member="b",severity="warning"}', value: 1}]
      - {expr: *byMember, eval_time: 9m, exp_samples: []}

  - name: one keyspace is over its quota on two nodes
    interval: 1m
    input_series:
      - *up
      - {series: 'dynamo_http_requests_total{job="dynamo",namespace="shop",instance="a",pod="a",status="507"}', values: 0+4x20}
      - {series: 'dynamo_keyspace_stored_bytes{job="dynamo",namespace="shop",instance="a",pod="a",keyspace="carts"}', values: 101+0x20}
      - {series: 'dynamo_keyspace_stored_bytes{job="dynamo",namespace="shop",instance="b",pod="b",keyspace="carts"}', values: 101+0x20}
      - {series: 'dynamo_keyspace_max_bytes{job="dynamo",namespace="shop",instance="a",pod="a",keyspace="carts"}', values: 100+0x20}
      - {series: 'dynamo_keyspace_max_bytes{job="dynamo",namespace="shop",instance="b",pod="b",keyspace="carts"}', values: 100+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples: [{labels: '{alertname="DynamoQuotaAlmostUsed",keyspace="carts",severity="warning"}', value: 1}]

  - name: a node fails requests, and a resolver fails merges
    interval: 1m
    input_series:
      - *up
      - {series: 'dynamo_http_requests_total{job="dynamo",namespace="shop",instance="a",pod="a",status="503"}', values: 0+4x20}
      - {series: 'dynamo_keyspace_merge_failures_total{job="dynamo",namespace="shop",instance="a",pod="a",keyspace="carts"}', values: 0+1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="DynamoErrors",severity="critical"}', value: 1}
          - {labels: '{alertname="DynamoMergesFail",keyspace="carts",severity="warning"}', value: 1}

  - name: the backup Job has never succeeded
    interval: 1m
    input_series:
      - *up
      - {series: 'dynamo_backup_last_success_timestamp_seconds{job="dynamo",namespace="shop",instance="a",pod="a",keyspace="carts"}', values: 0+0x2000}
    promql_expr_test:
      - {expr: *firing, eval_time: 25h, exp_samples: []}
      - expr: *firing
        eval_time: 27h
        exp_samples: [{labels: '{alertname="DynamoBackupMissing",keyspace="carts",severity="warning"}', value: 1}]
