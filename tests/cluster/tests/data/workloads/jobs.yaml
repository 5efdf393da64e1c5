# Work that ends: a Job whose pods share it by index, and a CronJob.
apiVersion: batch/v1
kind: Job
metadata: {name: indexed-job}
spec:
  completions: 3
  parallelism: 2
  completionMode: Indexed
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: worker
          image: machines/web:1
          command: [sh, -c, 'echo item $JOB_COMPLETION_INDEX of $(hostname)']
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: hello}
spec:
  schedule: "* * * * *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: OnFailure
          containers:
            - name: hello
              image: machines/web:1
              command: [sh, -c, "echo Hello from the cluster"]
