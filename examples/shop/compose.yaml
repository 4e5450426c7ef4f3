# nginx passes orders to the web service, which writes them to a topic. A worker stores them in PostgreSQL.
name: shop

x-database: &database
  POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?choose a password for the database}

services:
  front:
    image: nginx:1.27
    ports: ["127.0.0.1:8080:80"]
    volumes: ["./nginx:/etc/nginx/conf.d:ro"]
    mem_limit: 128m
    depends_on: [web]

  web:
    build: ./web
    init: true
    environment: *database
    mem_limit: 128m
    depends_on: [db]
    x-muster:
      role: [operator:shop-orders]
      ready_port: 8000

  db:
    image: postgres:17
    environment: *database
    volumes:
      - ./data:/var/lib/postgresql/data
      - ./schema:/docker-entrypoint-initdb.d:ro
    mem_limit: 384m
    x-muster:
      ready_port: 5432

  worker:
    image: shop-web
    command: python3 worker.py
    init: true
    environment: *database
    mem_limit: 128m
    depends_on: [db]
    x-muster:
      role: [operator:shop-orders]
      sleep_after: 30s
      consumer_group: shop-orders
      consumer_topic: [shop-orders]
