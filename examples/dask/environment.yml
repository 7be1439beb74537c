dependencies:
  - python=3.11
  - dask
  # With a later OpenSSL, Python reports the error of a closed TLS connection again on the next connection
  # that it reads. Dask then loses healthy connections.
  - openssl<3.4
