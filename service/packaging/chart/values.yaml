# service/docs/containers.md explains these by task.
image:
  repository: coord
  tag: ""  # default: the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: []  # names of Secrets

members: 3  # that vote
learners: 0  # further members, without a vote: the pods with the highest numbers
minReadySeconds: 30  # the wait between two members in a rollout, in which clients restore their spare connections
# Until this time, members that are all empty found a cluster: 2027-01-05T10:00:00Z.
# Default: one hour after `helm install`, and never renewed. Tools that only render the chart must set it.
foundBefore: ""
# Settings of coordd, such as `history-keep: 2h`. $(COORD_NAME) stands for the member's name.
settings: {}
clusterDomain: cluster.local
zookeeper: false  # adds port 2181 to the members and both Services; ZooKeeper's clients also work on 4701

storage:  # of each member; Kubernetes cannot change these later
  size: 8Gi
  class: ""  # default: the cluster's
resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 1Gi}

# The first `helm install` generates a CA, certificates and a login file. To bring your own, name both Secrets below.
# For a cluster that is open on purpose, set `settings.insecure: true` instead.
tls:
  secret: ""  # has tls.crt, tls.key and ca.crt
  # The CAs of the clients' certificates, instead of ca.crt, which then admits only members.
  # PEM text, {configMap: NAME, key: KEY} or {secret: NAME, key: KEY}.
  clientCa: null
auth:
  secret: ""  # has the first administrator's `password`
  admin: root
  rights: ""  # the text of a file for `coordctl auth apply`, which a Job applies at each install and upgrade
  prune: false  # whether that removes the users, roles and quotas that the file does not list
  certificate: ""  # a Secret with tls.crt and tls.key for that Job; needed with `tls-client-certs: required`
  # Of signed tokens. Each has a `name`, and the `url` from which a CronJob refreshes its keys, with an optional
  # `schedule` and `audience`. Or it has fixed `keys`: a JWKS, in any form of tls.clientCa.
  issuers: []
  downloadImage: curlimages/curl:8.24.0  # for that CronJob; needs sh, sed and curl
  audience: coord  # that those tokens must name

backup:
  schedule: ""  # such as "0 * * * *"; turns backups on. The alert expects one a day
  keep: 24
  secret: ""  # has a `password` for the user `backup`; needed unless the cluster is open
  certificate: ""  # a Secret with tls.crt and tls.key of the user `backup`; needed with `tls-client-certs: required`
  volume: {}  # a pod's volume source, mounted at /backups; default with `upload`: an emptyDir
  upload: {}  # a container that runs after each backup
  archive:  # continuous backup; needs no schedule
    volume: {}  # as above, and turns it on
    folder: ""  # in /backups; default: the Service's name. A restored cluster needs a new one
    keepFor: 7d
    memory: 1Gi  # the limit of `follow`, together with a replay in its container
    upload: {}  # a container that runs beside it all the time
restore:
  file: ""  # the backup to found the cluster from, relative to /backups
  attempt: 1  # raise it to restore the same file again
  volume: {}  # as above, for every member; default with `download`: an emptyDir
  download: {}  # a container that runs before each member

monitoring:  # for the Prometheus Operator
  serviceMonitor: false
  alerts: false  # the rules cover all releases, so one release is enough
  labels: {}  # by which Prometheus selects both

spread: preferred  # or `required`: never two members on one node
evictUnready: false  # whether a node's drain may always evict members that are not ready
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
