# rootd on Kubernetes: one member on each node. docs/containers.md has the steps.
apiVersion: v1
kind: Namespace
metadata:
  name: rootd
  labels:
    pod-security.kubernetes.io/enforce: privileged # for hostNetwork and hostPath
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rootd
  namespace: rootd
spec:
  # There is no "replicas", so that applying this file again keeps the number of members.
  # A member is ready only with a quorum. With OrderedReady, the first pod would wait for the others, and they for it.
  podManagementPolicy: Parallel
  # With Parallel, a rolling update would stop one member while another is down, and so end the quorum.
  updateStrategy: {type: OnDelete}
  serviceName: rootd
  selector:
    matchLabels: {app: rootd}
  template:
    metadata:
      labels: {app: rootd}
    spec:
      hostNetwork: true # a Service would hide the addresses of devices
      dnsPolicy: ClusterFirstWithHostNet
      automountServiceAccountToken: false
      enableServiceLinks: false # those of a Service named rootd would look like settings
      terminationGracePeriodSeconds: 3600 # rootd ends by itself when its devices have moved
      # Do not add fsGroup: it opens the keys to the group, and rootd then refuses them.
      securityContext:
        runAsUser: 0 # for port 443
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: rootd}
      containers:
        - name: rootd
          image: ghcr.io/rootd/rootd:0.4.0
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}
          env:
            - name: ROOTD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: ROOTD_JOIN_TOKEN
              valueFrom:
                secretKeyRef: {name: rootd-join, key: token, optional: true} # the first member makes it
            - name: ROOTD_JOIN_RETURN_FILE
              value: /run/secrets/rootd/return-token
            # Behind a NAT, give each pod the public address of its node:
            # - name: ROOTD_ENDPOINTS_BY_NAME
            #   value: rootd-0=203.0.113.1:9993,rootd-1=203.0.113.2:9993,rootd-2=203.0.113.3:9993
          # There is no liveness probe: a restart brings no quorum back.
          readinessProbe:
            httpGet: {host: 127.0.0.1, port: 9994, path: /readyz}
          volumeMounts:
            - {name: data, mountPath: /var/lib}
            - {name: return, mountPath: /run/secrets/rootd}
      volumes:
        - name: return
          hostPath: {path: /var/lib/rootd-return, type: DirectoryOrCreate}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rootd
  namespace: rootd
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: rootd}
