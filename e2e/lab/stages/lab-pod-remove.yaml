# The API server removes a pod in two writes, and stops after the first if the
# client disconnects. A kubelet repeats the request in its next status sync.
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata:
  name: lab-pod-remove
spec:
  resourceRef:
    apiGroup: v1
    kind: Pod
  selector:
    matchExpressions:
    - key: '.metadata.deletionGracePeriodSeconds | tostring'
      operator: 'In'
      values: ['0']
    - key: '.metadata.finalizers'
      operator: 'DoesNotExist'
  delay:
    durationMilliseconds: 10000
  next:
    delete: true
