#!/bin/sh
# A CGI program that sends its query string, such as GET+key, to the project's database.
printf 'Content-Type: text/plain\r\n\r\n'
IFS=+
exec /bin/redis-cli -h db $QUERY_STRING 2>&1
