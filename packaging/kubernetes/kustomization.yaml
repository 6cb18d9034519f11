apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [lockd.yaml]
images:
  - {name: lockd, newName: lockd, newTag: 0.6.0} # set your image name and tag here
