current: lab
hubs:
  lab:
    kubeconfig: /home/user/.farshore/kubeconfig
    context: hub
    zone: metro
