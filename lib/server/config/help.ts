/** The text of `redynamo --help` and `redynamo --help all`. */

import { directives } from './directives.ts';

/** Headings for the table of directives, by the name of the first directive under each. */
export const directiveTitles: { readonly [first: string]: string } = {
  bind: 'Clients',
  dir: 'Data, memory and logging',
  'proto-max-bulk-len': 'Limits and diagnostics',
  'node-name': 'Ring and replication',
};

type CommonOption = readonly [name: string, argument: string, text: string];

/** Each option must fit on one line, together with its default. */
const commonOptions: { readonly [title: string]: readonly CommonOption[] } = {
  Clients: [
    ['port', 'PORT', 'Port for clients'],
    ['bind', 'ADDRESS ...', 'Addresses to listen on'],
    ['requirepass', 'PASSWORD', 'Password of the default user'],
    ['metrics-port', 'PORT', 'Web console and metrics; 0 means none'],
  ],
  'Data and log': [
    ['dir', 'PATH', 'Data directory'],
    ['cache-bytes', 'SIZE', 'Memory for cached records'],
    ['appendfsync', 'WHEN', 'always, everysec or no'],
    ['logfile', 'PATH', 'Log file instead of standard output'],
  ],
  Ring: [
    ['seeds', 'HOST:PORT,...', 'Peer ports of the ring to join or create'],
    ['bootstrap', 'yes|no', 'Create a new ring from the seeds'],
    ['node-name', 'NAME', 'Name of this node'],
    ['announce-host', 'HOST', 'Host at which others reach this node'],
    ['peer-secret', 'SECRET', 'Authenticates nodes on other machines'],
    ['quorum', 'N R W', 'Replicas, read and write quorum'],
  ],
};

const columns = 80;
const optionColumns = 28;
const summaryIndent = '      ';

export interface HelpTopic {
  readonly version: string;
  readonly toolCommands: readonly string[];
  readonly listsAll: boolean;
}

export function formatHelp({ version, toolCommands, listsAll }: HelpTopic): string {
  const usage = `redynamo ${version}: Amazon's Dynamo behind the Redis protocol

Usage: redynamo [file.conf] [--directive value ...] [-]
       redynamo COMMAND [-h host] [-p port] [option ...]

The first form starts a server. The second operates a running ring:
${wrap(toolCommands.join(', '), '  ')}`;
  return `${[usage, ...(listsAll ? describeAll() : describeCommon())].join('\n\n')}\n`;
}

function describeCommon(): readonly string[] {
  const describe = ([name, argument, text]: CommonOption): string =>
    `  --${name} ${argument}`.padEnd(optionColumns) + text + defaultOf(name);
  return [
    ...Object.entries(commonOptions).map(
      ([title, options]) => `${title}:\n${options.map(describe).join('\n')}`,
    ),
    "Defaults are in parentheses. 'redynamo --help all' lists every directive.",
  ];
}

function describeAll(): readonly string[] {
  const sources =
    'A directive on the command line wins over the file; - reads more of them from standard ' +
    'input. The variable REDYNAMO_NODE_NAME sets node-name, and so on. --NAME-file reads a value ' +
    'from a file. Defaults are in parentheses.';
  const entries = directives.map(({ name, summary }) => {
    const title = directiveTitles[name];
    const heading = title === undefined ? '' : `\n${title}:\n`;
    return `${heading}  --${name}\n${wrap(summary + defaultOf(name), summaryIndent)}`;
  });
  return [wrap(sources, ''), entries.join('\n').trimStart()];
}

function defaultOf(name: string): string {
  const value = directives.find((directive) => directive.name === name)?.default ?? '';
  return value === '' ? '' : ` (${withSizeUnits(value)})`;
}

/** Formats byte counts with configuration units, such as `1gb` for 1073741824. */
export function withSizeUnits(value: string): string {
  return value.replaceAll(/\d{7,}/g, (digits) => {
    const megabytes = Number(digits) / 2 ** 20;
    if (!Number.isInteger(megabytes)) return digits;
    return megabytes % 1024 === 0 ? `${megabytes / 1024}gb` : `${megabytes}mb`;
  });
}

function wrap(text: string, indent: string): string {
  const line = new RegExp(`\\S.{0,${columns - indent.length - 1}}(?= |$)|\\S+`, 'g');
  return (text.match(line) ?? []).map((words) => indent + words).join('\n');
}
