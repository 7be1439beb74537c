/** The registry of all control link messages. Each feature declares its own in `model/link-messages.ts`. */

import { accountMessages } from './accounts/model/link-messages.ts';
import { identityMessages } from './cluster/identity/model/link-messages.ts';
import { pkiMessages } from './cluster/pki/model/link-messages.ts';
import { backupMessages } from './controllers/backups/model/link-messages.ts';
import { controllerMessages } from './controllers/model/link-messages.ts';
import { imageMessages } from './drivers/images/model/link-messages.ts';
import { gatewayMessages } from './gateway/model/link-messages.ts';
import { upgradeMessages } from './install/model/link-messages.ts';
import { memoryMessages } from './memory/model/link-messages.ts';
import { inventoryMessages } from './nodes/inventory/model/link-messages.ts';
import { lendingMessages } from './nodes/lending/model/link-messages.ts';
import { alertMessages } from './observability/alerts/model/link-messages.ts';
import { diskMessages } from './observability/disks/model/link-messages.ts';
import { nodeLogMessages } from './observability/logs/model/link-messages.ts';
import { coreMessages } from './platform/link/model/core-messages.ts';
import { poolMessages } from './pools/model/link-messages.ts';
import { taskMessages } from './scheduler/link-messages.ts';
import { recoveryMessages } from './services/recovery/model/link-messages.ts';
import { secretMessages } from './services/secrets/model/link-messages.ts';
import { shareMessages } from './services/shares/model/link-messages.ts';
import { volumeMessages } from './services/volumes/model/link-messages.ts';
import { sleepMessages } from './sleep/model/link-messages.ts';
import { blobMessages } from './storage/model/link-messages.ts';
import { terminalMessages } from './tasks/terminals/model/link-messages.ts';

/** The messages of every feature. */
export const messageGroups = [
  coreMessages,
  accountMessages,
  alertMessages,
  backupMessages,
  blobMessages,
  controllerMessages,
  diskMessages,
  gatewayMessages,
  identityMessages,
  imageMessages,
  inventoryMessages,
  lendingMessages,
  memoryMessages,
  nodeLogMessages,
  pkiMessages,
  poolMessages,
  recoveryMessages,
  secretMessages,
  shareMessages,
  sleepMessages,
  taskMessages,
  terminalMessages,
  upgradeMessages,
  volumeMessages,
] as const;
