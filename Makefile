# Each target installs its own dependencies. `make demo` needs only Python ≥ 3.14 and npm; later runs work offline.
# Prefer the version in .python-version. On a later one, pip must compile ckzg, which eth-account needs.
PYTHON_VERSION := $(shell cat .python-version)
ifndef PYTHON
PYTHON := $(if $(shell command -v python$(PYTHON_VERSION)),python$(PYTHON_VERSION),python3)
# A Python that was built without profile-guided optimization, as pyenv builds it by default, needs a third more CPU
# time. Prefer the system's build of the same version then.
IS_OPTIMIZED := import ensurepip, sys, sysconfig; sys.exit(sys.prefix != "/usr" and "--enable-optimizations" not in sysconfig.get_config_var("CONFIG_ARGS"))
OPTIMIZED_PYTHON = $(shell for python in {,/usr/bin/}python$(PYTHON_VERSION); do $$python -c '$(IS_OPTIMIZED)' 2> /dev/null && echo $$python && break; done)
endif
BIN := .venv/bin
CORES = $(shell nproc 2> /dev/null || getconf _NPROCESSORS_ONLN)
MYPY_CACHE = $${MYPY_CACHE_DIR:-.mypy_cache}
# uv is ten times faster than pip but ignores pip's settings, so fall back to pip if only those configure a package
# index.
INSTALL = install() { VIRTUAL_ENV=$${VENV:-.venv} $(BIN)/uv pip install -q --compile-bytecode "$$@" 2> /dev/null || $${VENV:-.venv}/bin/pip install -q --disable-pip-version-check "$$@"; }; install
SHELL := /bin/bash
# Tests start hundreds of processes. Without cached bytecode, each process would recompile every module that it imports.
unexport PYTHONDONTWRITEBYTECODE
.DELETE_ON_ERROR:
.PHONY: help demo dev test test-typescript lint-go test-images test-containers test-lowest plan next-share ready compiled system-tools images lint bench soak chaos mutants abi stubs docs site surface lock clean

help: ## Show this list
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## /\t/' | expand -t 18

demo: .setup/run .setup/chain ## Run a workflow on a local network of five operators, one of which is faulty
	@$(BIN)/hourglass demo

dev: .setup/run .setup/chain ## Keep a local network running
	@$(BIN)/hourglass dev

test: .setup/dev .setup/chain ## Run the cheapest tests, and a few workflows on real NATS and anvil
	$(BIN)/pytest -q --quick --record=build/tiers/quick.json -n $(CORES) --dist loadfile --no-loadscope-reorder $(PYTEST)

test-typescript: .setup/typescript
	cd clients/typescript && npm test --silent

test-images: system-tools .setup/chain
	PYTHONPATH=tests $(BIN)/python -m containers --images

test-containers: .setup/dev .setup/chain .setup/contracts ## Run the tests that need a Docker engine, installing and starting one if need be
	PYTHONPATH=tests $(BIN)/python -m containers -m "not soak" $(PYTEST)

test-lowest: .setup/lowest/ready .setup/chain ## Run the tests that exercise our dependencies, at the lowest versions that pyproject.toml allows
	PYTHONPATH=tests .setup/lowest/bin/python -m lowest $(PYTEST)

plan: .setup/dev .setup/chain ## Divide the tests among `make test`, CI's gate and its shares, by their costs in the latest runs
	@PYTHONPATH=tests $(BIN)/python -m tiers plan

next-share: .setup/dev ## Make CI run the next share of the tests; do this at the start of each issue
	@PYTHONPATH=tests $(BIN)/python -m tiers next

ready: .setup/dev .setup/released/ready .setup/chain .setup/helm .setup/typescript compiled

compiled: .setup/run .setup/contracts
	@echo "Compiling the contracts: this takes one to ten minutes if they have changed"
	@PYTHONPATH=contracts $(BIN)/python -c 'import export_abi; export_abi.compile_contracts()'

system-tools: .setup/dev ## Install the system programs that some tests need, such as Docker and Chromium, with apt
	@PYTHONPATH=tests $(BIN)/python -m support.system_tools

# The example is built first, so that parallel jobs do not compile gRPC twice.
lint-go: .setup/go-performer
	cd clients/go && ! gofmt -l . | grep . && go vet ./... && go test ./...

lint: .setup/dev .setup/contracts .setup/typescript lint-go ## Check style, types and the import rules
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy hourglass agent aggregator messages examples
	$(BIN)/mypy --platform darwin --cache-dir "$(MYPY_CACHE)/darwin" hourglass agent aggregator messages examples
	$(BIN)/mypy deploy/devkit/workflow.py
	MYPYPATH=contracts $(BIN)/mypy contracts/*.py
	for template in $$(dirname hourglass/templates/*/workflow.py); do MYPYPATH=$$template $(BIN)/mypy $$template/*.py $$template/tests/*.py || exit; done
	$(BIN)/lint-imports
	$(BIN)/codespell
	cd contracts && node_modules/.bin/forge fmt --check
	cd contracts && node_modules/.bin/forge fmt --check $(CURDIR)/examples/existing_project/contracts/script $(CURDIR)/tests/e2e/scripts
	cd clients/typescript && npm run --silent lint

images: ## Build the container images (works without registry access)
	deploy/build-images

bench: .setup/run .setup/chain ## Measure certificates, phases, deliveries and gas on this machine
	$(BIN)/hourglass bench certify
	$(BIN)/hourglass bench peers
	$(BIN)/hourglass bench phase
	$(BIN)/hourglass bench answers
	$(BIN)/hourglass bench throughput
	$(BIN)/hourglass bench delivery
	$(BIN)/hourglass bench stream --streams 1,10
	$(BIN)/hourglass bench gas
	$(BIN)/hourglass bench console
	$(BIN)/hourglass bench overhead
	$(BIN)/hourglass bench endpoints
	$(BIN)/hourglass bench commands
	$(BIN)/hourglass bench sandbox
	$(BIN)/hourglass bench releases

soak: ## Run the checks that take too long for CI (3 to 7 hours on two cores); SEEDS, SECONDS_TO_RUN and INPUTS extend it
	+@$(MAKE) --no-print-directory -j 4 ready
	+-@$(MAKE) --no-print-directory .setup/geth
	PYTHONPATH=tests $(BIN)/python -m soak

mutants: .setup/dev ## Run mutation tests: check that the standard suite detects each injected bug
	PYTHONPATH=tests $(BIN)/python -m mutants $(if $(REPORT),--report $(REPORT))

chaos: .setup/dev .setup/chain ## Inject faults into a multi-process network for SECONDS_TO_RUN seconds (default 600), seeded by SEED
	PYTHONPATH=tests $(BIN)/python -m e2e.chaos --seconds $${SECONDS_TO_RUN:-600} --seed $${SEED:-0} $(if $(REPORT),--report $(REPORT))

abi: .setup/run .setup/contracts ## Compile the contracts and export their ABIs into the Python package
	$(BIN)/python contracts/export_abi.py

stubs: .setup/dev ## Generate the protobuf message classes from protos/
	$(BIN)/python protos/generate.py

docs: .setup/run ## Regenerate the reference pages, then build the manual in site/
	$(BIN)/python docs/generate.py
	+@$(MAKE) --no-print-directory site

site: .setup/site/ready .setup/chain ## Build the manual in site/; a broken link or anchor is an error
	@cp node_modules/@mermaid-js/tiny/dist/mermaid.tiny.js docs/assets/mermaid.js
	NO_MKDOCS_2_WARNING=1 .setup/site/bin/mkdocs build --strict
	@echo "To read and search the manual: $(PYTHON) -m http.server --bind 127.0.0.1 --directory site"

surface: .setup/run ## Update the public API snapshot with new additions
	PYTHONPATH=tests $(BIN)/python -m surface

lock: ## Regenerate the dependency lock files
	$(BIN)/pip-compile -q --generate-hashes --no-emit-index-url --no-emit-find-links --no-emit-trusted-host --strip-extras --extra local --extra grpc -o requirements/run.txt pyproject.toml
	$(BIN)/pip-compile -q --generate-hashes --no-emit-index-url --no-emit-find-links --no-emit-trusted-host --strip-extras -o requirements/wasm.txt requirements/wasm.in
	sed -e '/^ *#/d' -e 's/^wasmtime==[^ ]*/& ; platform_machine != "x86_64" and sys_platform == "linux"/' requirements/wasm.txt >> requirements/run.txt
	$(BIN)/uv pip compile -q --generate-hashes --upgrade --resolution lowest-direct --all-extras -o requirements/lowest.txt pyproject.toml requirements/wasm.in
	$(BIN)/pip-compile -q --generate-hashes --no-emit-index-url --no-emit-find-links --no-emit-trusted-host --strip-extras -c requirements/run.txt -o requirements/client.txt requirements/client.in
	$(BIN)/pip-compile -q --generate-hashes --no-emit-index-url --no-emit-find-links --no-emit-trusted-host --strip-extras --allow-unsafe -c requirements/run.txt -c requirements/client.txt -o requirements/dev.txt requirements/dev.in
	$(BIN)/pip-compile -q --generate-hashes --no-emit-index-url --no-emit-find-links --no-emit-trusted-host --strip-extras -o requirements/analysis.txt requirements/analysis.in
	$(BIN)/pip-compile -q --generate-hashes --no-emit-index-url --no-emit-find-links --no-emit-trusted-host --strip-extras -o requirements/docs.txt requirements/docs.in
	$(BIN)/pip-compile -q --generate-hashes --no-emit-index-url --no-emit-find-links --no-emit-trusted-host --strip-extras -o requirements/libraries.txt requirements/libraries.in
	$(BIN)/pip-compile -q --generate-hashes --no-emit-index-url --no-emit-find-links --no-emit-trusted-host --allow-unsafe -o requirements/build.txt requirements/build.in
	$(BIN)/pip-compile -q --generate-hashes --no-emit-index-url --no-emit-find-links --no-emit-trusted-host -o requirements/install.txt requirements/install.in

clean: ## Remove the installed tools and environments
	rm -rf .venv .setup site docs/assets/mermaid.js node_modules deploy/helm/node_modules clients/typescript/{node_modules,build,dist} contracts/node_modules contracts/out contracts/cache

# ── Setup: each stamp file is rebuilt only when its lock file changes ─────────────────────────────────

.setup/venv: .python-version
	@echo "Setting up: virtual environment"
	@mkdir -p .setup
	@$(PYTHON) -c 'import sys; sys.exit("Python 3.14 or later is needed, this is " + sys.version.split()[0] if sys.version_info < (3, 14) else 0)'
	@$(or $(OPTIMIZED_PYTHON),$(PYTHON)) -m venv --clear .venv
	@touch $@

.setup/run: .setup/venv requirements/install.txt requirements/run.txt requirements/client.txt requirements/wasm.txt requirements/build.txt pyproject.toml
	@echo "Setting up: Python packages (this may take a few minutes)"
	@$(BIN)/pip install -q --disable-pip-version-check --require-hashes -r requirements/install.txt
	@$(INSTALL) --require-hashes -r requirements/build.txt
	@$(INSTALL) --no-build-isolation --require-hashes -r requirements/run.txt
	@$(INSTALL) --no-build-isolation --require-hashes -r requirements/client.txt -r requirements/wasm.txt
	@$(INSTALL) --no-deps --no-build-isolation -e .
	@$(BIN)/python -m compileall -q -j 0 -x /templates/ hourglass agent aggregator messages
	@touch $@

.setup/dev: .setup/run requirements/dev.txt
	@echo "Setting up: development tools"
	@$(INSTALL) --require-hashes -r requirements/dev.txt
	@touch $@

.setup/chain: package-lock.json
	@echo "Setting up: anvil"
	@mkdir -p .setup
	@npm ci --loglevel=error --no-fund --no-audit > /dev/null
	@touch $@

.setup/contracts: contracts/package-lock.json
	@echo "Setting up: Solidity tools"
	@mkdir -p .setup
	@cd contracts && npm ci --loglevel=error --no-fund --no-audit > /dev/null
	@touch $@

.setup/typescript: clients/typescript/package-lock.json
	@echo "Setting up: TypeScript tools"
	@mkdir -p .setup
	@cd clients/typescript && npm ci --loglevel=error --no-fund --no-audit > /dev/null
	@touch $@

# Only `make soak` needs these analysis tools.
.setup/analysis/ready: .setup/run .setup/contracts requirements/analysis.txt
	@echo "Setting up: slither and halmos"
	@$(PYTHON) -m venv --clear .setup/analysis
	@.setup/analysis/bin/pip install -q --disable-pip-version-check --require-hashes -r requirements/analysis.txt
	@touch $@

# The lowest versions come last, because they replace some of the test tools' dependencies, and setuptools needs a later `packaging`.
.setup/lowest/ready: .setup/run requirements/dev.txt requirements/lowest.txt
	@echo "Setting up: the lowest versions of the dependencies"
	@$(BIN)/python -m venv --clear .setup/lowest
	@VENV=.setup/lowest; $(INSTALL) --no-deps --require-hashes -r requirements/dev.txt
	@VENV=.setup/lowest; $(INSTALL) --no-deps --no-build-isolation -e .
	@VENV=.setup/lowest; $(INSTALL) --no-deps --require-hashes -r requirements/lowest.txt
	@touch $@

# The compatibility tests run earlier releases as their images did: on Python 3.11, with the lock files of 0.9.0.
# That is the last release on 3.11, so the commit does not follow deploy/previous-release.
.setup/released/ready: .setup/run
	@echo "Setting up: the environment of earlier releases"
	@$(BIN)/uv venv -q --clear --seed --no-project --python 3.11 .setup/released
	@for lock in build run client wasm dev; do git show e86bcb3c1:requirements/$$lock.txt > .setup/released/$$lock.txt || exit; done
	@VENV=.setup/released; $(INSTALL) --require-hashes -r $$VENV/build.txt
	@VENV=.setup/released; $(INSTALL) --no-build-isolation --require-hashes -r $$VENV/run.txt -r $$VENV/client.txt -r $$VENV/dev.txt
	@touch $@

# MkDocs has its own environment, so that its versions do not constrain ours.
.setup/site/ready: .python-version requirements/docs.txt
	@echo "Setting up: MkDocs"
	@$(PYTHON) -m venv --clear .setup/site
	@.setup/site/bin/pip install -q --disable-pip-version-check --require-hashes -r requirements/docs.txt
	@touch $@

.setup/helm: deploy/helm/package-lock.json
	@echo "Setting up: Helm"
	@mkdir -p .setup
	@cd deploy/helm && npm ci --loglevel=error --no-fund --no-audit > /dev/null
	@touch $@

# The tests in tests/amsterdam need this node. The first build compiles go-ethereum.
.setup/geth: tests/amsterdam/node/go.mod
	@echo "Setting up: go-ethereum (several minutes at first)"
	@GOBIN="$(CURDIR)/.setup" go install github.com/ethereum/go-ethereum/cmd/geth@$$(awk '$$1 == "github.com/ethereum/go-ethereum" {print $$2}' $<)
	@touch $@

.setup/go-performer: $(shell find clients/go -type f 2> /dev/null)
	@echo "Setting up: the example Go performer"
	@mkdir -p .setup
	@cd clients/go && go build -buildvcs=false -o ../../$@ ./example
	@touch $@

.setup/amsterdam-node: $(wildcard tests/amsterdam/node/*)
	@echo "Setting up: a chain with the rules of the Amsterdam fork (several minutes at first)"
	@mkdir -p .setup
	@cd tests/amsterdam/node && go build -buildvcs=false -o ../../../$@ .
