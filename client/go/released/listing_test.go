package released

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/types"
	"maps"
	"slices"
	"strings"
)

// A listing has one line for each thing that a program can rely on. A later version may only add lines, so whatever an
// addition would break is a single line: all fields of an unkeyed literal, or all methods of an interface.
type listing struct {
	pkg   *types.Package
	lines map[string]bool
}

// The sorted lines for a package.
func list(pkg *types.Package) []string {
	l := listing{pkg, map[string]bool{}}
	for _, name := range exportedNames(pkg) {
		switch object := pkg.Scope().Lookup(name).(type) {
		case *types.Const:
			l.add("%s is a constant of type %s", name, object.Type())
			// Limits may rise, but programs may have stored the values of an enumeration.
			if named, ok := object.Type().(*types.Named); ok && named.Obj().Pkg() == pkg {
				l.add("%s is %s", name, object.Val().ExactString())
			}
		case *types.Var:
			l.add("%s is a variable of type %s", name, l.text(object.Type()))
		case *types.Func:
			l.add("%s is %s", name, l.text(object.Type()))
			l.addTypeParameters(name, object.Signature().TypeParams())
		case *types.TypeName:
			l.addType(name, object.Type())
		}
	}
	return slices.Sorted(maps.Keys(l.lines))
}

func exportedNames(pkg *types.Package) []string {
	return slices.DeleteFunc(pkg.Scope().Names(), func(name string) bool { return !ast.IsExported(name) })
}

func (l listing) add(format string, arguments ...any) {
	l.lines[fmt.Sprintf(format, arguments...)] = true
}

func (l listing) addType(name string, typ types.Type) {
	switch typ := typ.(type) {
	case *types.Alias:
		l.add("%s is an alias of %s", name, l.text(typ.Rhs()))
	case *types.Named:
		l.addTypeParameters(name, typ.TypeParams())
	}
	if types.Comparable(typ) {
		l.add("%s is comparable", name)
	}
	switch underlying := typ.Underlying().(type) {
	case *types.Struct:
		l.add("%s is a struct", name)
		l.addFields(name, underlying, "field")
		if fields, ok := allExported(slices.Collect(underlying.Fields())); ok {
			l.add("%s has the unkeyed literal {%s}", name, fields)
		}
	case *types.Interface:
		l.add("%s is an interface", name)
		if methods, ok := allExported(slices.Collect(underlying.Methods())); ok {
			l.add("%s is implemented by {%s}", name, methods)
		}
	default:
		l.add("%s is based on %s", name, l.text(underlying))
	}
	l.addMethods(name, typ, "value")
	l.addMethods(name, types.NewPointer(typ), "pointer")
}

func (l listing) addTypeParameters(name string, parameters *types.TypeParamList) {
	for parameter := range parameters.TypeParams() {
		l.add("%s has type parameter %d of %d: %s", name, parameter.Index()+1, parameters.Len(), parameter.Constraint())
	}
}

func (l listing) addFields(name string, fields *types.Struct, kind string) {
	for field := range fields.Fields() {
		if field.Exported() {
			l.add("%s.%s is a %s of type %s", name, field.Name(), kind, l.text(field.Type()))
		}
		inner := field.Type()
		if pointer, ok := inner.(*types.Pointer); ok {
			inner = pointer.Elem()
		}
		if embedded, ok := inner.Underlying().(*types.Struct); ok && field.Embedded() {
			l.addFields(name, embedded, "promoted field")
		}
	}
}

func (l listing) addMethods(name string, receiver types.Type, kind string) {
	for method := range types.NewMethodSet(receiver).Methods() {
		if method.Obj().Exported() {
			l.add("%s.%s of a %s is %s", name, method.Obj().Name(), kind, l.text(method.Type()))
		}
	}
}

// The names of fields or methods, and whether other packages can see them all.
func allExported[T types.Object](members []T) (string, bool) {
	var names []string
	for _, member := range members {
		if !member.Exported() {
			return "", false
		}
		names = append(names, member.Name())
	}
	return strings.Join(names, ", "), true
}

// A type as source code, without the names of parameters and results, which no program can depend on.
func (l listing) text(typ types.Type) string {
	if function, ok := typ.(*types.Signature); ok {
		// With type parameters, it would be no expression.
		typ = types.NewSignatureType(nil, nil, nil, function.Params(), function.Results(), function.Variadic())
	}
	source := types.TypeString(typ, func(pkg *types.Package) string {
		if pkg == l.pkg {
			return ""
		}
		return pkg.Name()
	})
	expression, err := parser.ParseExpr(source)
	if err != nil {
		panic(fmt.Sprintf("the type %s is no expression: %v", source, err))
	}
	for node := range ast.Preorder(expression) {
		if function, ok := node.(*ast.FuncType); ok {
			dropNames(function.Params)
			dropNames(function.Results)
		}
	}
	return types.ExprString(expression)
}

func dropNames(fields *ast.FieldList) {
	if fields == nil {
		return
	}
	for _, field := range fields.List {
		field.Names = nil
	}
}
