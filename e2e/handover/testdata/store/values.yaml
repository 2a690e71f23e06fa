# Without it, the database has an emptyDir.
persistence: false
# The web server gets it in its environment.
greeting: hello
