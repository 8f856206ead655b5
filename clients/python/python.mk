# The Python package (docs/clients/python.md). Part of the Makefile.

.PHONY: python-env training-env test-python test-python-training

PYTHON_ENV := $(TOOLS)/python-client
TRAINING_ENV := $(TOOLS)/python-training
PIP := -m pip --quiet --disable-pip-version-check
# Tests use the installed package, because fsspec finds it by its entry point.
INSTALL_PACKAGE := $(PIP) install --no-index --no-deps --no-build-isolation --force-reinstall ./clients/python
PYTEST = -B -m pytest --quiet $(if $(TEST),-k '$(TEST)')

python-env:
	@scripts/install-deps lint
	@[ -x $(PYTHON_ENV)/bin/pip ] || python3 -m venv $(PYTHON_ENV)
	@cmp -s clients/python/requirements.txt $(PYTHON_ENV)/installed || { \
		$(PYTHON_ENV)/bin/python $(PIP) install -r clients/python/requirements.txt && \
		$(PYTHON_ENV)/bin/python $(PIP) download -c clients/python/requirements.txt -d $(PYTHON_ENV)/wheels fsspec flit_core && \
		cp clients/python/requirements.txt $(PYTHON_ENV)/installed; }
	@$(PYTHON_ENV)/bin/python $(INSTALL_PACKAGE)

# ruff and mypy, then the package, its installation, pandas, pyarrow and DuckDB on mounts and gateways. TEST=name selects tests.
test-python: lint-scripts test-build python-env
	FOREBAY_BIN=$(TEST_BIN)/forebay FOREBAY_WHEELS=$(PYTHON_ENV)/wheels \
	$(PYTHON_ENV)/bin/python $(PYTEST) clients/python/tests --ignore clients/python/tests/training

# Needs micromamba, because the PyTorch of PyPI brings gigabytes of CUDA. conda-forge has this one for Python 3.13.
# TensorFlow does not load with NumPy 2.6.
training-env:
	@[ -x $(TRAINING_ENV)/bin/pip ] || micromamba create --quiet --yes --prefix $(TRAINING_ENV) --channel conda-forge \
		python=3.13 pip pytorch-cpu=2.14.1
	@grep -v ^numpy clients/python/requirements.txt | $(TRAINING_ENV)/bin/python $(PIP) install --root-user-action=ignore -c /dev/stdin \
		flit_core fsspec numpy==2.4.6 pytest pytest-timeout accelerate==1.16.0 lightning==2.6.6 tensorflow-cpu==2.22.1 torchdata==0.11.0
	@$(TRAINING_ENV)/bin/python $(INSTALL_PACKAGE) --root-user-action=ignore

# PyTorch, Lightning, Accelerate and TensorFlow on real mounts. TensorFlow runs in a process of its
# own, because its threads do not survive the fork of a DataLoader.
test-python-training: test-build training-env
	FOREBAY_BIN=$(TEST_BIN)/forebay $(TRAINING_ENV)/bin/python $(PYTEST) clients/python/tests/training \
		--ignore clients/python/tests/training/test_tensorflow.py
	FOREBAY_BIN=$(TEST_BIN)/forebay $(TRAINING_ENV)/bin/python $(PYTEST) clients/python/tests/training/test_tensorflow.py
