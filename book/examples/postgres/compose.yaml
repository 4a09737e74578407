# PostgreSQL and two workers. In this folder:
#
#   export POSTGRES_PASSWORD=choose-one
#   docker compose up --build --detach
#   docker compose exec worker durable submit pay --input 30 --wait --store postgresql://shop@db/shop
#   docker compose exec db psql -U shop -c 'select * from durable.steps'
services:
  db:
    image: postgres:15
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?choose a password}
    volumes:
      - data:/var/lib/postgresql/data
      - ./accounts.sql:/docker-entrypoint-initdb.d/accounts.sql:ro
    healthcheck:
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, shop]
      interval: 1s
      retries: 60

  worker:
    build:
      context: ../../..
      dockerfile_inline: |
        FROM python:3.12-slim
        COPY pyproject.toml README.md CHANGELOG.md LICENSE /src/
        COPY durable /src/durable
        COPY book/byo /src/book/byo
        RUN pip install --no-cache-dir '/src[postgres,cli]'
        COPY book/examples/postgres/payments.py /app/
        WORKDIR /app
        USER nobody
    command: durable worker --store postgresql://shop@db/shop --app payments
    environment:
      PGPASSWORD: ${POSTGRES_PASSWORD}
    depends_on:
      db: {condition: service_healthy}
    restart: unless-stopped
    deploy:
      replicas: 2

volumes:
  data:
