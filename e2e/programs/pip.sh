# Creates a virtual environment, which installs pip from a wheel, and lets pip remove itself.
python3 -m venv venv
venv/bin/pip check
venv/bin/pip uninstall -q -y pip
test ! -e venv/bin/pip
