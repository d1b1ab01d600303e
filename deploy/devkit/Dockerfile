# The BLS library for Arm. Nodes check its hash before they load it.
FROM node:26-slim AS mcl-wasm
RUN npm install --ignore-scripts --no-save --prefix /npm mcl-wasm@2.4.1

# One image for both agents and aggregators. The command selects the role: hourglass agent run --config …
FROM python:3.14-slim
COPY --from=mcl-wasm /npm/node_modules /usr/local/node_modules
WORKDIR /app
# Also copy any local wheels that requirements.txt refers to.
COPY requirements.txt *.whl ./
RUN pip install --no-cache-dir --requirement requirements.txt
COPY . .
USER nobody
CMD ["hourglass", "--help"]
