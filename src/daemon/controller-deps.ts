/** Creates the real adapters for the controller modules. */

import { join, resolve } from 'node:path';
import { acmeIssuerOf } from '../apps/gateway/acme-issuer.ts';
import { lookUpHost } from '../apps/gateway/mdns-lookup.ts';
import { MdnsResponder } from '../apps/gateway/mdns-responder.ts';
import { RelayServer } from '../apps/gateway/relay-server.ts';
import { stateFileIn } from '../apps/recovery/state-file.ts';
import { openSecretBox } from '../apps/secrets/secret-box.ts';
import { hostRoles } from '../cluster/accounts/controller/host-signins.ts';
import { oidcProviderOf } from '../cluster/accounts/oidc-provider.ts';
import { ScryptPasswords } from '../cluster/accounts/scrypt-passwords.ts';
import { ExecutableBuildCache, runningSigner } from '../cluster/install/executables.ts';
import { dialBack } from '../cluster/membership/enrolment/dial-back.ts';
import { controllerAddressOf } from '../cluster/membership/identity/node/membership.ts';
import { AuthorityStore } from '../cluster/membership/pki/x509/authority-store.ts';
import { isPermittedAddress } from '../cluster/membership/pki/x509/name-constraints.ts';
import {
  ArchiveDirectory,
  sizeSetting,
} from '../core/high-availability/backups/archive-directory.ts';
import { createArchiver } from '../core/high-availability/backups/archiver.ts';
import { secretsDirectory } from '../core/high-availability/backups/backup.ts';
import type { BackupSettings } from '../core/high-availability/backups/controller.ts';
import type { SettingsSource } from '../core/high-availability/cluster-settings.ts';
import type { ControllerRole } from '../core/high-availability/role.ts';
import { HandoverServer } from '../core/task-files/handover-server.ts';
import { Bucket, bucketOptions } from '../core/task-files/s3/bucket.ts';
import { S3Blobs, type S3BlobsDeps } from '../core/task-files/s3/s3-blobs.ts';
import { fileRetentionPolicy } from '../core/tasks/controller/retention.ts';
import type { JoinAnswer } from '../domain/cluster/join-messages.ts';
import { sharingValues } from '../domain/tasks/privacy.ts';
import { commandProcesses } from '../interfaces/web/command-process/command-line.ts';
import { nodeSocketPath } from '../lib/data-directory.ts';
import { parseDuration } from '../lib/duration.ts';
import { errorText } from '../lib/errors.ts';
import { NodeProcess } from '../lib/system/process-monitor.ts';
import { version } from '../lib/version.ts';
import { createChannel } from '../observability/alerts/channels.ts';
import { withClusterTraces } from '../observability/export/telemetry.ts';
import { type Config, gossipKeys, isKeyPinned, textOf } from '../platform/config/model/config.ts';
import { isNodeAt } from '../platform/link/tls/connection.ts';
import { TlsListener } from '../platform/link/tls/listener.ts';
import type { NodeContext } from '../platform/node/context.ts';
import type { ControllerStore } from '../platform/store/open-store.ts';
import type { ControllerDeps } from './controller/controller.ts';
import type { Host } from './host.ts';

/** The controller's callbacks into the node that it runs on. */
type NodeCallbacks = Pick<
  ControllerDeps,
  'gossipCounts' | 'useGossipKeys' | 'prune' | 'followCa' | 'restartController' | 'onJoinRequest'
>;

/** The controller's adapters, and the means to release them. */
export interface OpenControllerDeps {
  readonly controllerDeps: ControllerDeps;
  /** The node's configuration, with the cluster-wide settings. */
  readonly config: Config;
  /** The control link listener. Its port is known once the controller has started. */
  listener(): TlsListener | null;
  release(): Promise<void>;
}

/** Creates and starts the controller's adapters. Rejects with INVALID_CONFIG. */
export async function openControllerDeps(
  home: string,
  context: NodeContext,
  host: Host,
  { role, store }: { readonly role: ControllerRole; readonly store: ControllerStore },
  callbacks: NodeCallbacks,
): Promise<OpenControllerDeps> {
  const { clock, random, log, boot, nodeLog, membership, ports, localAddresses } = context;
  const { env } = process;
  const secretBox = await openSecretBox(join(home, secretsDirectory));
  const settings = await role.openSettings({
    secretBox,
    async check({ config, readSecretSetting }) {
      oidcProviderOf(config, await readSecretSetting('oidc.client_secret_file'));
      if (config['files.s3'].text !== null)
        bucketOptions(config, await readSecretSetting('files.s3_credentials_file'));
    },
  });
  const { config, readSecretSetting } = settings;
  const isLocal = config === context.config;
  const traces = isLocal
    ? null
    : await withClusterTraces(context.telemetry, {
        config,
        env,
        clock,
        log,
        sender: () => ({ node: membership().node.name, cluster: membership().cluster.name }),
        readHeadersFile: () => readSecretSetting('otlp.headers_file'),
      }).catch((error: unknown) => {
        // A local fault, such as a missing CA file, must not keep this controller from leading.
        log.error('cannot export traces with the cluster-wide settings', {
          problem: errorText(error),
        });
        return null;
      });
  const handover = new HandoverServer(nodeSocketPath(home), clock);
  const ownBlobs = role.newBlobs();
  const s3Blobs = await openS3Blobs(home, context, settings, {
    previous: ownBlobs,
    holdsLease: () => role.holdsLease,
  });
  const programs = new ExecutableBuildCache({ home, clock, env, signer: await runningSigner() });
  const ownProcess = new NodeProcess();
  const authorities = new AuthorityStore(home, clock, localAddresses.domain);
  const accounts = await host.accounts(log);
  const roles = hostRoles(config);
  const ownAddress = () => localAddresses.advertised()[0] ?? localAddresses.self;
  let listener: TlsListener | null = null;
  const controllerDeps: ControllerDeps = {
    ...callbacks,
    clock,
    random,
    log,
    boot,
    nodeLog,
    telemetry: traces ?? context.telemetry,
    blobs: s3Blobs ?? ownBlobs,
    handover,
    programs,
    ownProcess,
    commandLine: commandProcesses(clock),
    regionClient: async (find) =>
      new (await import('../client/remote-memory.ts')).RemoteMemory(find),
    node: () => ({ ...membership().node, version }),
    passwords: new ScryptPasswords(),
    secretBox,
    hostAccounts: textOf(config, 'pam.enabled') === 'on' ? { accounts, roles } : null,
    oidcProvider: oidcProviderOf(config, await readSecretSetting('oidc.client_secret_file')),
    sharing: sharingValues.find((it) => it === config['users.sharing'].text) ?? 'off',
    consoleUrl: config['console.url'].text?.replace(/\/$/, '') ?? null,
    baseDomain: config['gateway.domain'].text,
    acmeIssuer: acmeIssuerOf(config, env),
    fileRetention: fileRetentionPolicy(config),
    stdinDirectory: join(home, 'stdin'),
    metricsDirectory: join(home, 'metrics'),
    createChannel: (channel) => createChannel(channel, clock, env),
    alertWatcher: config['alerts.watcher'].text,
    stateFile: stateFileIn(home, membership().cluster.id),
    archiver: createArchiver({
      home,
      clock,
      store,
      filesBytesMax: sizeSetting(config, 'backups.files_max'),
    }),
    backupSettings: backupSettings(home, config, membership()),
    imageByDigest: async (name, login) =>
      name === undefined ? null : await host.registries.nameByDigest(name, login),
    serverKeyPem: () => context.credentials().keyPem,
    lanProbe: {
      domain: localAddresses.domain,
      isNodeAt: async (nodeId, to) =>
        isPermittedAddress(to.host) && (await isNodeAt(nodeId, to, context.credentials().caPem)),
      // The holder of the virtual IP also responds from that address, which is not another device.
      resolveName: async (name) =>
        (await lookUpHost(name, clock)).filter((it) => it !== config['gateway.virtual_ip'].text),
    },
    createRelay: (deps) => new RelayServer(clock, deps),
    nodesMax: Number(textOf(config, 'controllers.nodes_max')),
    dialBack: {
      ownAddress,
      succeeds: (to, token) => dialBack(ownAddress(), to, token, clock),
    },
    async openAuthority(cluster) {
      const opened = await authorities.of(cluster);
      if (opened === null) return null;
      // A new CA may be committed only when the next leader is sure to have its key.
      const create = async () => {
        const created = await opened.keys.create();
        await role.distributeKeys();
        return created;
      };
      return { ...opened, keys: { ...opened.keys, create } };
    },
    listener(members) {
      const bind = textOf(config, 'bind');
      const { credentials } = context;
      listener = new TlsListener({ ...members, host: bind, port: ports.link, clock, credentials });
      return listener;
    },
    address: () => controllerAddressOf(context),
    leadership: role,
    followsOutage: role.followsOutage,
    nameResponder: (options) =>
      new MdnsResponder({ ...options, clock, bind: textOf(config, 'bind'), random: Math.random }),
    holdsLease: () => role.holdsLease,
    gossipKeys: () => gossipKeys(config, membership()),
    isGossipKeyPinned: isKeyPinned(config),
  };
  await programs.start();
  await ownBlobs.start();
  await s3Blobs?.start();
  handover.start();
  return {
    controllerDeps,
    config,
    listener: () => listener,
    async release() {
      // The next leader must not wait for a slow receiver.
      void traces?.stop();
      ownProcess.stop();
      handover.stop();
      s3Blobs?.stop();
      await ownBlobs.repair.stop();
      await programs.stop();
    },
  };
}

function backupSettings(
  home: string,
  config: Config,
  { cluster, node }: JoinAnswer,
): BackupSettings {
  const { text: path } = config['backups.directory'];
  const options = { clusterId: cluster.id, config, isCreated: false };
  return {
    isEnabled: textOf(config, 'backups.enabled') === 'on',
    intervalMs: Math.max(1000, parseDuration(textOf(config, 'backups.interval'))),
    // The chosen worker may have become the leader, whose backups belong on another machine.
    node: config['backups.node'].text === node.name ? null : config['backups.node'].text,
    directory:
      path === null ? null : new ArchiveDirectory({ ...options, path: resolve(home, path) }),
  };
}

/** Resolves with null unless `files.s3` is set. Rejects with INVALID_CONFIG. */
async function openS3Blobs(
  home: string,
  { clock, log, membership }: NodeContext,
  { config, readSecretSetting }: SettingsSource,
  deps: Pick<S3BlobsDeps, 'previous' | 'holdsLease'>,
): Promise<S3Blobs | null> {
  if (config['files.s3'].text === null) return null;
  const options = bucketOptions(config, await readSecretSetting('files.s3_credentials_file'));
  // Append the cluster id, so that clusters with the same bucket prefix do not delete each other's
  // files.
  const url = `${options.url.replace(/\/$/, '')}/${membership().cluster.id}`;
  const bucket = new Bucket({ ...options, url }, clock);
  return new S3Blobs({ ...deps, bucket, directory: join(home, 'blobs'), clock, log });
}
