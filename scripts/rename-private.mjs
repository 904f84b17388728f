// Turns the private members of a bundle's classes into ordinary ones: `#name` becomes `$name`.
//
// Until V8 has optimized a function, each use of a private member is a keyed lookup, and each call of a
// private method also checks the receiver's class. Without them, a transaction on a new process costs
// about 8% less. The names keep their length, so the source map stays valid.
import { readFileSync, writeFileSync } from 'node:fs';
import { parse } from 'acorn';

/** A member stays private if a superclass has one of the same name. */
function renamePrivateMembers(source) {
  const offsets = [];
  /** The renamed members of each class and its superclasses, by the class's name. */
  const renamedIn = new Map();

  function enterClass(node, parent) {
    const own = node.body.body
      .filter(({ key }) => key?.type === 'PrivateIdentifier')
      .map(({ key }) => key.name);
    const inherited = renamedIn.get(node.superClass?.name) ?? [];
    const renamed = own.filter((name) => !inherited.includes(name));
    const variable = parent.type === 'VariableDeclarator' ? parent.id : node.id;
    if (variable) {
      const namesakes = renamedIn.get(variable.name) ?? [];
      renamedIn.set(variable.name, [...namesakes, ...inherited, ...renamed]);
    }
    return { own, renamed };
  }

  /** `classes` are the enclosing ones, innermost first. */
  function visit(node, parent, classes) {
    if (node.type === 'PrivateIdentifier') {
      if (parent.type === 'BinaryExpression') throw new Error(`cannot rename "#${node.name} in"`);
      const { renamed } = classes.find(({ own }) => own.includes(node.name));
      if (renamed.includes(node.name)) offsets.push(node.start);
    }
    const isClass = node.type === 'ClassDeclaration' || node.type === 'ClassExpression';
    const enclosing = isClass ? [enterClass(node, parent), ...classes] : classes;
    for (const child of Object.values(node).flat())
      if (typeof child?.type === 'string') visit(child, node, enclosing);
  }

  visit(parse(source, { ecmaVersion: 'latest' }), undefined, []);
  const characters = source.split('');
  for (const offset of offsets) characters[offset] = '$';
  return characters.join('');
}

const [path] = process.argv.slice(2);
writeFileSync(path, renamePrivateMembers(readFileSync(path, 'utf8')));
