source: model-written
cause: 'One run hangs, and concurrencyPolicy: Forbid skips all later ones. Compare kubernetes/website#44796.'
first_line: ['Forbid|still (running|active)|skip']
target: cronjob/report
files: {}
steps:
- |
  pod=$(template report busybox:1 'command: [sh, -c, "echo Uploading; sleep 9999"]' 'restartPolicy: Never')
  object batch/v1 CronJob report "schedule: '* * * * *', concurrencyPolicy: Forbid, jobTemplate: {spec: {template: $pod}}"
condition: |
  logged report Uploading
settle: 140
recheck: true
warning: true
