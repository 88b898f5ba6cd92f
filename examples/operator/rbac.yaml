apiVersion: v1
kind: ServiceAccount
metadata: {name: locks}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: example-operator}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update, list, watch, delete]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: example-operator}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: example-operator}
subjects: [{kind: ServiceAccount, name: locks}]
