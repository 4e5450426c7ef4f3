[muster]
Title=muster node
Description=Other nodes, Kafka clients, the API and console, and visitors of apps
ports=80,443,7400,7401,9092/tcp|7401/udp
