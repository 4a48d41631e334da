# The objects whose stored values are changed. None has an address.
apiVersion: v1
kind: ServiceAccount
metadata: {name: default}
---
apiVersion: v1
kind: Pod
metadata: {name: one}
spec: {containers: [{name: c, image: c, command: [run], workingDir: /w, env: [{name: A, value: b}], ports: [{containerPort: 80}],
  resources: {limits: {cpu: 500m, memory: 1Gi}, requests: {cpu: "1e-1"}}, readinessProbe: {httpGet: {port: http}}}],
  volumes: [{name: v, emptyDir: {sizeLimit: 1.5G}}], securityContext: {supplementalGroups: [1, 300]}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: one}
data: {a: b, c: d}
binaryData: {e: AAEC}
---
apiVersion: v1
kind: Secret
metadata: {name: one}
stringData: {a: b}
---
apiVersion: v1
kind: Service
metadata: {name: one}
spec: {clusterIP: None, selector: {a: b}, ports: [{port: 80, targetPort: http}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: one}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 5Gi}}}
---
apiVersion: v1
kind: Node
metadata: {name: one}
spec: {taints: [{key: a, effect: NoSchedule}]}
status: {capacity: {cpu: "4", memory: 16Gi}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: one}
spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: 
  {containers: [{name: c, image: c, command: [run], workingDir: /w, env: [{name: A, value: b}], ports: [{containerPort: 80}],
  resources: {limits: {cpu: 500m, memory: 1Gi}, requests: {cpu: "1e-1"}}, readinessProbe: {httpGet: {port: http}}}],
  volumes: [{name: v, emptyDir: {sizeLimit: 1.5G}}], securityContext: {supplementalGroups: [1, 300]}}}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: one}
spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: c}]}}}
---
apiVersion: apps/v1
kind: ControllerRevision
metadata: {name: one}
revision: 1
data: {spec: {a: [1, b]}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: one}
spec: {schedule: "0 * * * *", jobTemplate: {spec: {template: {spec: {containers: [{name: c, image: c}], restartPolicy: Never}}}}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: one}
spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: one}}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: one}
spec: {holderIdentity: a, renewTime: "2026-01-02T03:04:05.000006Z"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: one}
rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.local.example}
spec: {group: local.example, version: v1, groupPriorityMinimum: 100, versionPriority: 1}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: cats.a.example}
spec: {group: a.example, scope: Namespaced, names: {kind: Cat, plural: cats}, versions: [
  {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {size: {type: integer, maximum: 10}}}}}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: horses.a.example}
spec: {group: a.example, scope: Namespaced, names: {kind: Horse, plural: horses}, versions: [
  {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {size: {type: integer, maximum: 10}}}}}]}
