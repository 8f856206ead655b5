# docker build -t forebay-tables:dev -f examples/recent-days/Dockerfile clients/python
FROM python:3.14-slim
COPY . /package
# For other tables, use the extra `iceberg` or `hive`. s3fs writes the list to the bucket.
RUN pip install --no-cache-dir '/package[delta]' s3fs
