/** Errors for invalid ACL rules, using the same texts as Redis. */
const pattern = (flag: string, reset: string, what: string): string =>
  `Adding a pattern after the * pattern (or the '${flag}' flag) is not valid and does not have ` +
  `any effect. Try '${reset}' to start with an empty list of ${what}`;

export const aclRuleErrors = {
  syntax: 'Syntax error',
  unknownName: 'Unknown command or category name in ACL',
  firstArgumentOfSubcommand: 'Allowing first-arg of a subcommand is not supported',
  afterAllKeys: pattern('allkeys', 'resetkeys', 'patterns'),
  afterAllChannels: pattern('allchannels', 'resetchannels', 'channels'),
  databaseRange: 'The provided database ID is out of range',
  unknownPassword: 'The password you are trying to remove from the user does not exist',
  badHash:
    'The password hash must be exactly 64 characters and contain only lowercase hexadecimal ' +
    'characters',
} as const;

export class AclRuleError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'RuleError';
  }
}
