# README.md shows how to build the image weft-python.
FROM weft-python
COPY requirements.txt /app/
RUN pip install --no-cache-dir --requirement /app/requirements.txt && install -d -o 999 -g 999 /data
COPY *.py /app/
USER 999:999
WORKDIR /data
ENV HTTP_HOST=0.0.0.0 HTTP_PORT=8000
# The copy is healthy once it has been a peer of the stage "counters" for ten seconds.
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s \
    CMD ["weft", "health", "counters", "--timeout", "3s"]
CMD ["weft", "run", "--", "python3", "/app/service.py"]
