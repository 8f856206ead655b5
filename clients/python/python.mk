# The Python package (docs/python.md). Part of the Makefile.

.PHONY: python-env test-python

TEST_STEPS += test-python

PYTHON_ENV := $(TOOLS)/python-client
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

# ruff and mypy, then the package, its installation, pandas, pyarrow and DuckDB on real mounts. TEST=name selects tests.
test-python: lint-scripts test-build python-env
	FOREBAY_BIN=$(TEST_BIN)/forebay FOREBAY_WHEELS=$(PYTHON_ENV)/wheels \
	$(PYTHON_ENV)/bin/python $(PYTEST) clients/python/tests --ignore clients/python/tests/training
