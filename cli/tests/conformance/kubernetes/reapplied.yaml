apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: urgent}
value: 1000
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: default, namespace: shop}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, namespace: shop}
---
apiVersion: v1
kind: Secret
metadata: {name: database, namespace: shop}
stringData: {password: open-sesame}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: c, image: registry.example/web}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: complete, namespace: shop}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: registry.example/job}]}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: failed, namespace: shop}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: registry.example/job}]}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: waiting, namespace: shop}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: registry.example/job}]}}}
---
apiVersion: v1
kind: Pod
metadata: {name: succeeded, namespace: shop}
spec: {nodeName: n1, restartPolicy: Never, containers: [{name: c, image: registry.example/job}]}
---
apiVersion: v1
kind: Pod
metadata: {name: running, namespace: shop}
spec: {nodeName: n1, restartPolicy: Never, priorityClassName: urgent, containers: [{name: c, image: registry.example/job}]}
