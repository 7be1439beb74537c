# Values of the Muster chart. See docs/guides/kubernetes.md.

# Required. An image that contains Muster and kubectl.
image: ""

# Set exactly one of join.existingSecret and controller.enabled.
join:
  # A Secret whose key `code` holds a code from `muster nodes invite`.
  existingSecret: ""
controller:
  # Creates a new cluster instead of joining one.
  enabled: false
  # The number of controllers. More than one needs postgresSecret.
  replicas: 1
  # A Secret whose key `url` holds postgres://USER:PASSWORD@HOST/DATABASE. Default: SQLite on the volume.
  postgresSecret: ""
  serviceType: ClusterIP
  # Further names or addresses at which machines outside Kubernetes reach the controller. With several
  # controllers, each entry must contain $(POD_NAME), as in $(POD_NAME).example.org.
  advertise: []

# The permanent nodes: the controllers, or the node that joins a cluster. The first one runs the pool's provider.
node:
  storage: 10Gi
  # Default: the default storage class.
  storageClass: ""
  resources:
    requests: { cpu: 100m, memory: 256Mi }
  # Environment variables, such as settings.
  env: {}
  # Further fields of the pod's spec, such as nodeSelector or imagePullSecrets.
  podSpec: {}

# The pool, which has the name of the release. Its workers run in the namespace RELEASE-workers.
# Their tasks have no sandbox. The pool runs nothing until an admin adds it.
pool:
  max: 10
  cpus: 1
  memory: 2g
  # Default: the value of `image`. Workers do not need kubectl.
  image: ""
  # Further flags of `muster pools add`, such as --gpus=1 or --untrusted.
  flags: []
  # Further fields of each worker's pod spec.
  podSpec: {}
  # The Pod Security Standard that the workers' namespace enforces.
  podSecurity: restricted
