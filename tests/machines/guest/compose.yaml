# A web application and its database, without settings that only some runtimes support.
name: shop
services:
  db:
    image: 127.0.0.1:5000/shop:1
    command: [database]
    volumes: ['data:/data']
  web:
    image: 127.0.0.1:5000/shop:1
    # The last write succeeds only if the database is stopped after this service.
    command:
      - sh
      - -c
      - trap 'busybox sleep 1; busybox timeout 5 redis-cli -h db SET last plums; exit' TERM; httpd -f -p 8000 -h /www & wait
    ports: ['8080:8000']
    depends_on: [db]
volumes:
  data:
