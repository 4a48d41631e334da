"""What the campaigns and the recorders share. Nothing here uses etcdsnap's code."""
