# Amazon EKS. Fargate nodes are excluded, because they do not run DaemonSets.
controller:
  kubelet:
    signer: beta.eks.amazonaws.com/app-serving # the kubelet signer rejects pod IPs
  nodeExpressions:
    - {key: eks.amazonaws.com/compute-type, operator: NotIn, values: [fargate]}
  usage:
    kubeletInsecureTLS: true # kubelet certificates are not signed by the CA that pods trust
node:
  nodeExpressions:
    - {key: eks.amazonaws.com/compute-type, operator: NotIn, values: [fargate]}
