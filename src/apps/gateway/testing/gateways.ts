/** Test helpers that run gateways and upstream servers in the test process. */

import { once } from 'node:events';
import { createServer, type RequestListener, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { TestContext } from 'node:test';
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls';
import { certificatesOf } from '../../../cluster/membership/identity/node/membership.ts';
import { p256KeyPem, testAuthority } from '../../../cluster/membership/pki/testing/certificates.ts';
import { createCertificateRequest } from '../../../cluster/membership/pki/x509/certificate-request.ts';
import type { KeyPurpose } from '../../../domain/cluster/credentials.ts';
import { MachineLoopback } from '../../../execution/network/connect-loopback.ts';
import { isPortTaken } from '../../../execution/network/free-port.ts';
import { AttemptNetworks } from '../../../execution/network/network-namespaces.ts';
import { ProjectRecords } from '../../../execution/network/projects/records.ts';
import { handOverPorts } from '../../../lib/net/reuse-port.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import type { ServiceReplica } from '../model/routes.ts';
import type { ServiceCertificate } from '../ports.ts';
import { Gateway } from '../proxy/gateway.ts';

/** Creates a cluster CA that issues certificates for nodes and services. */
export async function testCertificates(nodeAddress = '127.0.0.1') {
  const { files, authority } = await testAuthority();
  const { certificatePem: caPem } = files;
  const certificates = new Map<string, Promise<ServiceCertificate>>();
  const certify = async (service: string): Promise<ServiceCertificate> => {
    const keyPem = p256KeyPem();
    const { pem } = await createCertificateRequest(keyPem);
    const names = [`${service}.local`, `${service}.localhost`];
    const subject = { nodeId: null, name: service, names, addresses: [] };
    return { keyPem, certificatePem: (await authority.issue(pem, subject)).pem };
  };
  return {
    caPem,
    certificateFor(service: string): Promise<ServiceCertificate> {
      const known = certificates.get(service) ?? certify(service);
      certificates.set(service, known);
      return known;
    },
    async node(purpose: KeyPurpose = 'gateway', isClientOnly = false) {
      const nodeId = crypto.randomUUID().replaceAll('-', '');
      const keyPem = p256KeyPem();
      const request = await createCertificateRequest({
        daemon: keyPem,
        gateway: keyPem,
        memory: keyPem,
      });
      const subject = { nodeId, name: 'nas', addresses: [nodeAddress], isClientOnly };
      const { pem } = await authority.issue(request.pem, subject);
      const certificatePem = certificatesOf(pem, purpose).own.join('\n');
      return { nodeId, credentials: { keyPem, certificatePem, caPem } };
    },
  };
}

/** Returns a factory for in-process gateways that belong to one cluster. */
export async function testGateways(test: TestContext, clock: Clock = createSystemClock()) {
  const loopback = new MachineLoopback(new AttemptNetworks('/nowhere'));
  const { caPem, certificateFor, node } = await testCertificates();
  return {
    caPem,
    async gateway(isUntrusted = false) {
      const { nodeId, credentials } = await node('gateway', isUntrusted);
      const refused: string[] = [];
      const rejectedTunnels: string[] = [];
      const gateway = new Gateway({
        clock,
        nodeId,
        credentials,
        certificateFor,
        loopback,
        networks: {
          linkedNetworks: () => [],
          watch() {},
          projects: new ProjectRecords('/nowhere'),
          openProjectSocket: () => Promise.reject(new Error('no projects')),
          listen: () => Promise.reject(new Error('no links')),
        },
        publishFailed: (port, problem) => void refused.push(`${port}: ${problem}`),
        authFailed: (listener, address) =>
          void (listener === 'tunnel' && rejectedTunnels.push(address)),
        serviceUsed() {},
        statusChanged() {},
        isPortTaken,
        handOverPorts: (servers) => handOverPorts(clock, servers),
      });
      await gateway.listen('127.0.0.1', 0);
      test.after(() => gateway.close());
      return {
        gateway,
        refused,
        rejectedTunnels,
        nodeId,
        credentials,
        address: `127.0.0.1:${gateway.port}`,
      };
    },
  };
}

/** The part of a routing table that lets these nodes open tunnels to every replica. */
export function openTo(...nodes: readonly { readonly nodeId: string }[]) {
  return { tunnel_access: { gateways: nodes.map(({ nodeId }) => nodeId), replicas: [] } };
}

/** Starts an HTTP server on loopback that acts as a replica. */
export async function testServer(
  test: TestContext,
  handler: RequestListener,
): Promise<Server & { port: number }> {
  const server = createServer(handler);
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  test.after(() => {
    server.close();
    server.closeAllConnections();
  });
  // A TCP server's address is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  return Object.assign(server, { port });
}

export function replica(
  nodeId: string,
  port: number,
  overrides: Partial<ServiceReplica> = {},
): ServiceReplica {
  return { id: `task-${port}`, node_id: nodeId, port, ...overrides };
}

/** Opens a TLS connection to the gateway. */
export async function connectToGateway(
  gateway: Gateway,
  options: ConnectionOptions & { readonly ca: string; readonly servername: string },
): Promise<TLSSocket> {
  const socket = connect({ host: '127.0.0.1', port: gateway.port, ...options });
  await once(socket, 'secureConnect');
  return socket;
}

/** Reads until the connection closes and returns the data as latin1. */
export async function readUntilClose(socket: TLSSocket): Promise<string> {
  let text = '';
  socket.setEncoding('latin1').on('data', (chunk: string) => {
    text += chunk;
  });
  await once(socket, 'close');
  return text;
}
