# Adds TLS and tokens to compose.yaml. deploy/README.md has the commands that fill the folder SECRETS_DIR.
# SECRETS_GID is the group that may read the keys in it.

x-secured: &secured
  group_add: ["${SECRETS_GID:?set it to the group that may read the keys}"]

x-server: &server
  <<: *secured
  environment:
    MERIDIAN_CERTS: /secrets/certs
    # These two come from the shell, while a running stack turns TLS on.
    MERIDIAN_PLAINTEXT:
    MERIDIAN_INSECURE_LISTEN: ${MERIDIAN_INSECURE_LISTEN:-false}

# Certificates are mounted as folders, because a mounted file would not show its renewal.
services:
  node-1:
    <<: *server
    volumes: ["${SECRETS_DIR:?set it to the folder of the certificates}/node-1:/secrets/certs:ro"]
  node-2:
    <<: *server
    volumes: ["${SECRETS_DIR}/node-2:/secrets/certs:ro"]
  node-3:
    <<: *server
    volumes: ["${SECRETS_DIR}/node-3:/secrets/certs:ro"]

  init:
    <<: *secured
    environment:
      MERIDIAN_CERTS: /secrets/certs
      MERIDIAN_ADMIN_TOKEN_FILE: /secrets/admin.token
    volumes:
      - ${SECRETS_DIR}/admin:/secrets/certs:ro
      - ${SECRETS_DIR}/admin.token:/secrets/admin.token:ro

  influxdb:
    <<: *server
    volumes: ["${SECRETS_DIR}/router:/secrets/certs:ro"]
