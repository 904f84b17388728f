/**
 * The `ring` commands. Each shows a plan, asks for confirmation, requests the change and follows it.
 * Members are passed to the server by ID, because a name may be reused while the user decides.
 */

import type { Command } from 'commander';
import {
  isLayoutSettled,
  isResponding,
  judgeHealth,
  totalTransfer,
} from '../../cluster/status/health-core.ts';
import type { NodeReport, RingReport } from '../../cluster/status/ring-report.ts';
import type { Connection } from './connection.ts';
import { formatEndpoint, parseUrl } from './endpoint.ts';
import { ToolError } from './errors.ts';
import { parseCount } from './options.ts';
import { fetchReport, pollReports } from './ring-client.ts';
import { type ChangePlan, formatPlan, planChange, planReplacement } from './ring-plan.ts';
import { formatVerdict } from './status.ts';
import type { MakeAction, Tool, ToolCommand, ToolResult } from './tool.ts';

interface ChangeFlags {
  readonly wait: boolean;
  readonly force?: boolean;
}

interface RingSession {
  readonly connection: Connection;
  readonly report: RingReport;
}

interface Change {
  /** Undefined if the change was already in progress. */
  readonly plan: ChangePlan | undefined;
  readonly departing?: NodeReport;
  readonly doneText: string;
}

const nodeHelp = 'name, ID or host:port of the member';
const weightHelp = 'relative share, from 1 to 1000';
/** A vote among the members can outlast the default reply timeout. */
const changeDefaults = { replyTimeout: 60 };

export const ringCommands: ToolCommand = (program, action) => {
  const ring = program.command('ring').description('plan and make membership changes');
  addPlanCommands(ring, action);
  const change = (name: string, description: string): Command =>
    ring
      .command(name)
      .description(description)
      .argument('<node>', nodeHelp)
      .option('--no-wait', 'return once the change is accepted');
  change('leave', "hand over a running node's data and take it out").action(
    action(leave, changeDefaults),
  );
  change('remove', 'permanently remove a dead node')
    .option('--force', 'proceed without a majority of the members')
    .action(action(remove, changeDefaults));
  change('replace', "give a dead node's partitions to an empty node")
    .argument('[new]', 'host:port or URL of a running, empty node (default: wait for one to start)')
    .action(action(replace, changeDefaults));
  change('weight', "change a node's share of the data")
    .argument('<weight>', weightHelp, parseCount)
    .action(action(reweigh, changeDefaults));
};

function addPlanCommands(ring: Command, action: MakeAction): void {
  const plan = ring.command('plan').description('preview a change without making it');
  const preview = <Args extends unknown[]>(
    make: (session: RingSession, ...args: Args) => Promise<ChangePlan>,
  ) =>
    action(async (tool, ...args: Args) => {
      const made = await make(await openRing(tool), ...args);
      return { json: made, lines: formatPlan(made) };
    });
  plan
    .command('join')
    .description('preview adding a node')
    .argument('<name>', 'name of the new node')
    .argument('[weight]', weightHelp, parseCount, 1)
    .argument('[zone]', 'failure zone', '')
    .action(
      preview(({ connection, report }, name: string, weight: number, zone: string) => {
        if (report.nodes.some((node) => node.name === name))
          throw new ToolError(`${name} is already a member`);
        return planChange(connection, report, ['JOIN', name, weight, zone]);
      }),
    );
  const ofMember = (kind: string): Command =>
    plan.command(kind).description(`preview 'ring ${kind}'`).argument('<node>', nodeHelp);
  for (const kind of ['leave', 'remove']) {
    ofMember(kind).action(
      preview(({ connection, report }, name: string) => {
        const node = findNode(report, name);
        return planChange(connection, report, [kind, node.id], node);
      }),
    );
  }
  ofMember('replace').action(
    preview(async ({ report }, name: string) => planReplacement(report, findNode(report, name))),
  );
  ofMember('weight')
    .argument('<weight>', weightHelp, parseCount)
    .action(
      preview(({ connection, report }, name: string, weight: number) =>
        planChange(connection, report, ['WEIGHT', findNode(report, name).id, weight]),
      ),
    );
}

async function leave(tool: Tool, name: string, flags: ChangeFlags): Promise<ToolResult> {
  const { connection, report } = await openRing(tool);
  const node = findNode(report, name);
  if (!isResponding(node)) {
    throw new ToolError(
      `${node.name} is ${node.state}: start it, or use 'ring replace' or 'ring remove'`,
    );
  }
  let plan: ChangePlan | undefined;
  if (node.state !== 'leaving') {
    plan = await planChange(connection, report, ['LEAVE', node.id], node);
    await confirmPlan(tool, plan, `Take ${node.name} out of the ring?`);
    await connection.call('DYN.RING', 'LEAVE', node.id);
  }
  const doneText = `${node.name} has left the ring and can be stopped.`;
  return follow(tool, { plan, departing: node, doneText }, flags);
}

async function remove(tool: Tool, name: string, flags: ChangeFlags): Promise<ToolResult> {
  const { connection, report, node } = await openWithDeadNode(tool, name);
  let plan: ChangePlan | undefined;
  if (!node.isRemoved) {
    plan = await planChange(connection, report, ['REMOVE', node.id], node);
    const risk = flags.force
      ? ' If the missing members are still running, --force splits the ring.'
      : '';
    await confirmPlan(tool, plan, `Remove ${node.name}? Its data can never be used again.${risk}`);
    await connection.call('DYN.RING', 'REMOVE', node.id, ...(flags.force ? ['FORCE'] : []));
  }
  const change = { plan, departing: node, doneText: `${node.name} has been removed.` };
  return blockedByOthers(report, change) ?? follow(tool, change, flags);
}

async function replace(
  tool: Tool,
  name: string,
  address: string | undefined,
  flags: ChangeFlags,
): Promise<ToolResult> {
  const { report, node } = await openWithDeadNode(tool, name);
  const plan = node.isRemoved ? undefined : planReplacement(report, node);
  if (plan !== undefined) {
    requireMajority(report);
    if (address === undefined) await awaitReplacement(tool, report, node);
    else await joinReplacement(tool, report, node, address);
  }
  const change = { plan, departing: node, doneText: `${node.name} has been replaced.` };
  return blockedByOthers(report, change) ?? follow(tool, change, flags);
}

async function reweigh(
  tool: Tool,
  name: string,
  weight: number,
  flags: ChangeFlags,
): Promise<ToolResult> {
  const { connection, report } = await openRing(tool);
  const node = findNode(report, name);
  let plan: ChangePlan | undefined;
  if (node.weight !== weight) {
    plan = await planChange(connection, report, ['WEIGHT', node.id, weight]);
    await confirmPlan(
      tool,
      plan,
      `Change the weight of ${node.name} from ${node.weight} to ${weight}?`,
    );
    await connection.call('DYN.RING', 'WEIGHT', node.id, weight);
  }
  return follow(tool, { plan, doneText: `${node.name} has weight ${weight}.` }, flags);
}

async function openRing(tool: Tool): Promise<RingSession> {
  const connection = await tool.connect();
  const report = await fetchReport(connection);
  if (report.detachedReason !== '') throw new ToolError(report.detachedReason);
  return { connection, report };
}

/** Waits until gossip confirms a recent failure, because the ring refuses the change until then. */
async function openWithDeadNode(
  tool: Tool,
  name: string,
): Promise<RingSession & { readonly node: NodeReport }> {
  const { connection } = await openRing(tool);
  // A replacement may already have taken the name.
  const find = (report: RingReport): NodeReport =>
    findNode(report, name, (node) => !isResponding(node));
  const report = await pollReports(tool, (current) => {
    const node = find(current);
    if (isResponding(node))
      throw new ToolError(`${node.name} is running: use 'ring leave', or stop it first`);
    if (node.state === 'down' || node.isRemoved) return true;
    tool.waitingFor(`${node.name} is not yet confirmed down`);
    return false;
  });
  tool.unfinished = '';
  return { connection, report, node: find(report) };
}

function findNode(
  { nodes }: RingReport,
  text: string,
  isPreferred = (node: NodeReport) => !node.isRemoved,
): NodeReport {
  const matches = nodes.filter((node) => [node.name, node.id, formatEndpoint(node)].includes(text));
  const [node, other] = matches.some(isPreferred) ? matches.filter(isPreferred) : matches;
  if (node === undefined)
    throw new ToolError(`no member is called '${text}'; the members are ${namesOf(nodes)}`);
  if (other === undefined) return node;
  throw new ToolError(
    `several members match '${text}'; use an ID: ${matches.map(({ id }) => id).join(', ')}`,
  );
}

function namesOf(nodes: readonly NodeReport[]): string {
  return nodes.map(({ name }) => name).join(', ');
}

async function confirmPlan(tool: Tool, plan: ChangePlan, question: string): Promise<void> {
  tool.terminal.note(...formatPlan(plan));
  await tool.terminal.confirm(question);
  tool.unfinished = "the change may have been accepted; check 'redynamo status'";
}

/** Without a majority, the new node would wait indefinitely. */
function requireMajority({ nodes }: RingReport): void {
  const voters = nodes.filter(({ partitions }) => partitions > 0);
  if (2 * voters.filter(isResponding).length > voters.length) return;
  throw new ToolError("a replacement needs a majority of the members; see 'ring remove --force'");
}

/** Returns the peer address of the node that the tool is connected to. */
function seedOf(report: RingReport): { readonly host: string; readonly port: number } {
  const { host, peerPort } = findNode(report, report.reporterId);
  return { host, port: peerPort };
}

async function awaitReplacement(tool: Tool, report: RingReport, dead: NodeReport): Promise<void> {
  const options = `--seeds ${formatEndpoint(seedOf(report))} --replace-node ${dead.name}`;
  tool.terminal.note(...formatPlan(planReplacement(report, dead)));
  const { nodes } = await pollReports(tool, (current) => {
    tool.waitingFor(`start an empty node with the ring's configuration and ${options}`);
    const node = current.nodes.find(({ id }) => id === dead.id);
    if (node !== undefined && isResponding(node))
      throw new ToolError(`${dead.name} is running again`);
    return node === undefined || node.isRemoved;
  });
  if (nodes.every(({ id }) => report.nodes.some((known) => known.id === id))) {
    throw new ToolError(`${dead.name} was removed without a replacement`);
  }
}

/** The new node uses the ring's credentials and TLS options, unless its URL has its own. */
async function joinReplacement(
  tool: Tool,
  report: RingReport,
  dead: NodeReport,
  address: string,
): Promise<void> {
  const url = parseUrl(address);
  const { user, password } = url.password === undefined ? tool.endpoint : url;
  const tls = tool.endpoint.tls ?? url.tls;
  const connection = await tool.connect({ ...url, user, password, tls });
  if ((await fetchReport(connection)).nodes.length > 1) {
    throw new ToolError(`${connection.address} is already a member of a ring`);
  }
  const question = `Replace ${dead.name} with ${connection.address}? The data of ${dead.name} can never be used again.`;
  await confirmPlan(tool, planReplacement(report, dead), question);
  const { host, port } = seedOf(report);
  await connection.call('DYN.RING', 'REPLACE', dead.id, host, port);
}

/** If other members are dead too, the operator must deal with them before the change can finish. */
function blockedByOthers({ nodes }: RingReport, change: Change): ToolResult | undefined {
  const dead = nodes.filter(
    (node) => !isResponding(node) && !node.isRemoved && node.id !== change.departing?.id,
  );
  if (dead.length === 0) return undefined;
  return accepted(change, `It finishes once you start, replace or remove ${namesOf(dead)}.`);
}

function accepted({ plan }: Change, advice: string): ToolResult {
  return {
    json: { isComplete: false, plan: plan ?? null },
    lines: [`The change was accepted. ${advice}`],
  };
}

async function follow(tool: Tool, change: Change, { wait }: ChangeFlags): Promise<ToolResult> {
  if (!wait) return accepted(change, "Follow it with 'redynamo wait'.");
  const { plan = null, departing, doneText } = change;
  tool.unfinished = "the change continues; follow it with 'redynamo wait'";
  const progress = tool.terminal.progress('Transferring', 'partitions');
  let total = plan?.moves ?? 0;
  const isComplete = (report: RingReport): boolean => {
    if (report.detachedReason !== '') {
      if (report.reporterId === departing?.id) return true;
      throw new ToolError(report.detachedReason);
    }
    const transfer = totalTransfer(report);
    const left = transfer.total - transfer.done;
    const isListed = report.nodes.some(({ id }) => id === departing?.id);
    if (left === 0 && !isListed && isLayoutSettled(report)) return true;
    const absent = report.nodes.filter((node) => !isResponding(node) && !node.isRemoved);
    const stage = left === 0 ? 'handing over' : '';
    total = transfer.total || total;
    progress.update(
      total - left,
      total,
      absent.length > 0 ? `waiting for ${namesOf(absent)}` : stage,
    );
    return false;
  };
  const report = await pollReports(tool, isComplete, (reason) => tool.terminal.waiting(reason));
  progress.update(total, total);
  // A node that has left can no longer judge the ring.
  const health = report.detachedReason === '' ? judgeHealth(report) : null;
  return {
    json: { isComplete: true, plan, health },
    lines: health === null ? [doneText] : [doneText, formatVerdict(health)],
  };
}
