"""Follows a variable to the expression that gives its value, through assignments, loops and batches."""

import ast
import inspect

from hourglass.workflow.review.code_review.names import NameResolver


class Origins:
    """The origins of one function's variables. An item of an unknown collection is written as `items[0]`."""

    def __init__(self, names: NameResolver) -> None:
        self._names = names
        self._origins: dict[ast.AST, ast.expr] = {}
        """The origin of each use of a variable that is bound once in its scope."""
        self._visit(names.node)

    def of(self, node: ast.expr) -> ast.expr:
        """Return a variable's origin, or any other expression unchanged."""
        return self._origins.get(node, node)

    def _visit(self, node: ast.AST) -> None:
        match node:
            case (
                ast.Assign(targets=[target], value=value)
                | ast.AnnAssign(target=target, value=ast.expr() as value)
            ):
                self._bind(target, self.of(value), self._names.node)
            case ast.For() | ast.ListComp() | ast.SetComp() | ast.DictComp() | ast.GeneratorExp():
                for loop in [node] if isinstance(node, ast.For) else node.generators:
                    self._visit(loop.iter)  # It may be a comprehension.
                    self._bind(loop.target, self._item_of(loop.iter), node)
        for child in ast.iter_child_nodes(node):
            self._visit(child)

    def _bind(self, target: ast.expr, value: ast.expr, scope: ast.AST) -> None:
        if isinstance(target, ast.Name):
            uses = [each for each in ast.walk(scope) if isinstance(each, ast.Name) and each.id == target.id]
            is_parameter = (
                scope is self._names.node and target.id in inspect.signature(self._names.function).parameters
            )
            if not is_parameter and sum(isinstance(each.ctx, ast.Store) for each in uses) == 1:
                self._origins.update((each, value) for each in uses if each is not target)
        elif isinstance(target, ast.Tuple):
            parts = (
                value.elts if isinstance(value, ast.Tuple) else list(map(ast.Await, self._gathered(value)))
            )
            for part, item in zip(target.elts, parts, strict=False):
                self._bind(part, self.of(item), scope)

    def _gathered(self, node: ast.expr) -> list[ast.expr]:
        """Return the arguments of an awaited `gather` that yields nothing but their results."""
        match node:
            case ast.Await(value=ast.Call(func=called, args=reads, keywords=[])):
                return reads if self._names.resolve(called).qualified_name == "asyncio.gather" else []
        return []

    def _item_of(self, collection: ast.expr) -> ast.expr:
        match items := self.of(collection):
            case ast.ListComp(elt=item) | ast.GeneratorExp(elt=item):
                return self.of(item)
            case ast.Await() if len(reads := self._gathered(items)) == 1 and isinstance(
                reads[0], ast.Starred
            ):
                return ast.Await(self._item_of(reads[0].value))
            case ast.Call(func=ast.Name(id="zip"), args=zipped):
                return ast.Tuple(list(map(self._item_of, zipped)))
            case ast.Call(func=ast.Name(id="enumerate"), args=[counted, *_]):
                return ast.Tuple([ast.Constant(0), self._item_of(counted)])
            case ast.Call(func=ast.Attribute(value=mapping, attr="items")):
                match self.of(mapping):
                    case ast.DictComp(key=key, value=value):
                        return ast.Tuple([key, value])
                    case ast.Call(func=ast.Name(id="dict"), args=[pairs]):
                        return self._item_of(pairs)
        return ast.Subscript(items, ast.Constant(0))
