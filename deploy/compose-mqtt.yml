# Adds MQTT to the clusters of docker-compose.yml. The same ports serve it over WebSocket.
#
#     docker compose -f docker-compose.yml -f deploy/compose-mqtt.yml up --build

x-mqtt: &mqtt
  RELEVO_LISTENER_MQTT: outside://0.0.0.0:1883
  RELEVO_MQTT_TOPICS: ${MQTT_TOPICS:-#=mqtt}

services:
  broker-1: { environment: *mqtt, ports: ['127.0.0.1:1883:1883'] }
  broker-2: { environment: *mqtt, ports: ['127.0.0.1:1884:1883'] }
  broker-3: { environment: *mqtt, ports: ['127.0.0.1:1885:1883'] }
  broker-4: { environment: *mqtt, ports: ['127.0.0.1:1886:1883'] }
  secure-1: { environment: *mqtt, ports: ['127.0.0.1:8883:1883'] }
  secure-2: { environment: *mqtt, ports: ['127.0.0.1:8884:1883'] }
  secure-3: { environment: *mqtt, ports: ['127.0.0.1:8885:1883'] }
  archive-1: { environment: *mqtt, ports: ['127.0.0.1:1893:1883'] }
  archive-2: { environment: *mqtt, ports: ['127.0.0.1:1894:1883'] }
  archive-3: { environment: *mqtt, ports: ['127.0.0.1:1895:1883'] }
