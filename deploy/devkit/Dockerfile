# One image for both agents and aggregators. The command selects the role: hourglass agent run --config …
FROM python:3.11-slim
WORKDIR /app
# Also copy any local wheels that requirements.txt refers to.
COPY requirements.txt *.whl ./
RUN pip install --no-cache-dir --requirement requirements.txt
COPY . .
USER nobody
CMD ["hourglass", "--help"]
