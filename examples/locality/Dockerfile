# docker build -t spark-forebay:dev examples/locality
FROM spark:4.0.1-python3
COPY --from=forebay:dev /usr/share/forebay/forebay-hadoop.jar /opt/spark/jars/
