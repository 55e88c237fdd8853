// Lint rules of this project, which .oxlintrc.json loads.

/** `unicorn/no-useless-spread` also forbids the copy in `for (const key of [...map.keys()])`, which a loop that deletes needs. */
const noPackingSpread = {
  create: (context) => ({
    SpreadElement(node) {
      if (node.argument.type !== 'ObjectExpression' && node.argument.type !== 'ArrayExpression') return
      context.report({ node, message: 'Write the members without the spread, even if that takes more lines.' })
    },
  }),
}

export default { meta: { name: 'godwit' }, rules: { 'no-packing-spread': noPackingSpread } }
