/** Controller module for enrolment: join codes, join requests and node certificates. */

import type { ClusterFacts, ControllerAddress } from '../../../domain/cluster/join-messages.ts';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { LanProbe } from '../../../lib/ports/network.ts';
import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import type { Removals } from '../../../platform/removals/controller.ts';
import type { Identities } from '../../accounts/controller/identities.ts';
import type { ExecutableOperations } from '../../install/controller/operations.ts';
import type { ClusterCa } from '../pki/controller.ts';
import type { ControllerView } from './api.ts';
import { joining, nodeInvitations, userInvitations } from './api.ts';
import type { DialBack, JoinRequestInfo, RenewalRequest } from './controller/admission.ts';
import { Enrolment } from './controller/enrolment.ts';
import { Invitations, type InvitedAccounts } from './controller/invitations.ts';
import { invitationAddresses, JoinOperations, joiningOperations } from './controller/operations.ts';

export interface EnrolmentAdapters {
  readonly lanProbe: LanProbe;
  readonly dialBack?: DialBack;
  readonly nodesMax?: number;
  /** The key or certificate of this node's API server, which invitations pin. */
  serverKeyPem(this: void): string;
  /** Called when a machine is waiting for approval to join. */
  onJoinRequest(request: JoinRequestInfo): void;
}

interface EnrolmentDeps {
  readonly removals: Removals;
  readonly ca: ClusterCa;
  readonly programs: ExecutableOperations;
  onNodeChanged(node: NodeRecord): void;
  later(): {
    readonly identities: Identities;
    readonly services: { find(name: string): object | undefined };
    readonly accounts: InvitedAccounts;
    clusterInfo(): ClusterFacts;
  };
}

export function enrolmentModule(
  context: ControllerContext & EnrolmentAdapters,
  deps: EnrolmentDeps,
) {
  const { store, clock, random, log, cluster, lanProbe } = context;
  const { ca, programs, onNodeChanged, later } = deps;
  const enrolment = new Enrolment({
    store,
    authority: ca,
    clock,
    random,
    cluster,
    lanProbe,
    dialBack: context.dialBack,
    nodesMax: context.nodesMax,
    facts: () => later().clusterInfo(),
    isService: (name) => later().services.find(name) !== undefined,
    stableName: context.stableName,
    mayInvite: (creator, user) => later().identities.mayInvite(creator, user),
    onRequest: context.onJoinRequest,
    onChanged: onNodeChanged,
  });

  /** Lists the controllers, this one first. */
  function controllerAddresses(): readonly ControllerAddress[] {
    const own = context.node().id;
    return later()
      .clusterInfo()
      .controllers.toSorted((a, b) => Number(b.node_id === own) - Number(a.node_id === own));
  }
  const controllers = (): readonly ControllerView[] =>
    controllerAddresses().map(({ node_id: id, name = id, link, https }) => ({
      id,
      name,
      link,
      https,
    }));

  /** Issues a new certificate for the controller's own node, in PEM. */
  async function certify(
    request: RenewalRequest,
    addresses: readonly string[],
    names: readonly string[],
  ): Promise<string> {
    return (await enrolment.renew(context.node().id, request, addresses, names)).certificate_pem;
  }

  const joinAddresses = () => invitationAddresses(controllerAddresses());
  const invitations = new Invitations({
    enrolment,
    programs,
    clusterName: cluster.name,
    addresses: joinAddresses,
    consoleOrigin: context.consoleOrigin,
    serverKeyPem: context.serverKeyPem,
    accounts: () => later().accounts,
    removals: deps.removals,
    removeNode: (id, consent, commit) =>
      enrolment.removeNode(
        id,
        consent,
        commit.with(() => later().identities.revokeCreatedBy({ kind: 'node', id })),
      ),
  });

  const module: ControllerModule = {
    start: () => enrolment.start(),
    stop: () => enrolment.stop(),
    addEndpoints: (endpoints) =>
      endpoints
        .add(joining, joiningOperations(enrolment))
        .add(nodeInvitations, invitations.forNodes)
        .add(userInvitations, invitations.forUsers),
    linkHandlers: {
      async renew({ addresses, https_port: httpsPort, ...request }, nodeId) {
        const claim = addresses && httpsPort ? { addresses, httpsPort } : null;
        const { certificate_pem } = await enrolment.renewClaimed(nodeId, request, claim);
        return { certificate_pem };
      },
    },
    onRegister(nodeId, { name, reach }) {
      if (reach !== undefined) {
        enrolment.applyConfiguredReach(nodeId, reach).catch((error: unknown) => {
          const problem = toMusterError(error).message;
          log.warn('could not apply the reach setting of a node', { nodeId, reach, problem });
        });
      }
      if (name === undefined) return [];
      enrolment.applyConfiguredName(nodeId, name).catch((error: unknown) => {
        const problem = toMusterError(error).message;
        log.warn('could not apply the configured name of a node', { nodeId, name, problem });
      });
      return [];
    },
  };
  const join = new JoinOperations(enrolment);
  return { ...module, enrolment, join, invitations, joinAddresses, controllers, certify };
}
