package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"path"
	"strings"
)

// A release is the source of one version of Kubernetes' API, read package by package.
type release struct {
	roots    map[string]string // module path → directory
	packages map[string]*goPackage
}

type goPackage struct {
	path  string
	types map[string]declared
	// Types that encode themselves to protobuf or JSON: "Unmarshal" and "MarshalJSON" by receiver.
	methods map[string]bool
	files   []*ast.File
}

type declared struct {
	spec    *ast.TypeSpec
	imports map[string]string // name in the file → import path
}

// open downloads the modules at a version; the Go checksum database vouches for them.
func open(version string) (*release, error) {
	r := &release{roots: map[string]string{}, packages: map[string]*goPackage{}}
	for _, module := range []string{"k8s.io/api", "k8s.io/apimachinery"} {
		if err := r.download(module, "v"+version); err != nil {
			return nil, err
		}
	}
	return r, nil
}

func (r *release) download(module, version string) error {
	out, err := exec.Command("go", "mod", "download", "-json", module+"@"+version).Output()
	if err != nil {
		return fmt.Errorf("%s@%s: %w: %s", module, version, err, out)
	}
	var downloaded struct{ Dir string }
	if err := json.Unmarshal(out, &downloaded); err != nil {
		return err
	}
	r.roots[module] = downloaded.Dir
	return nil
}

// directory returns where a package of the downloaded modules lies, or "" for any other.
func (r *release) directory(importPath string) string {
	for module, root := range r.roots {
		if rest, ok := strings.CutPrefix(importPath, module+"/"); ok {
			return path.Join(root, rest)
		}
	}
	return ""
}

func (r *release) load(importPath string) *goPackage {
	if known, ok := r.packages[importPath]; ok {
		return known
	}
	p := &goPackage{path: importPath, types: map[string]declared{}, methods: map[string]bool{}}
	r.packages[importPath] = p
	parsed, err := parser.ParseDir(token.NewFileSet(), r.directory(importPath), nil, parser.SkipObjectResolution)
	check(err)
	for name, files := range parsed {
		if strings.HasSuffix(name, "_test") {
			continue
		}
		for fileName, file := range files.Files {
			if !strings.HasSuffix(fileName, "_test.go") {
				p.add(file)
			}
		}
	}
	return p
}

func (p *goPackage) add(file *ast.File) {
	p.files = append(p.files, file)
	imports := map[string]string{}
	for _, spec := range file.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		name := path.Base(imported)
		if spec.Name != nil {
			name = spec.Name.Name
		}
		imports[name] = imported
	}
	for _, declaration := range file.Decls {
		switch d := declaration.(type) {
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				if spec, ok := spec.(*ast.TypeSpec); ok {
					p.types[spec.Name.Name] = declared{spec, imports}
				}
			}
		case *ast.FuncDecl:
			if d.Recv != nil {
				receiver := d.Recv.List[0].Type
				if pointer, ok := receiver.(*ast.StarExpr); ok {
					receiver = pointer.X
				}
				if name, ok := receiver.(*ast.Ident); ok {
					p.methods[name.Name+"."+d.Name.Name] = true
				}
			}
		}
	}
}

// registered returns group, version and the names of the types that the package registers as kinds.
func (p *goPackage) registered() (group, version string, kinds []string) {
	for _, file := range p.files {
		ast.Inspect(file, func(node ast.Node) bool {
			switch n := node.(type) {
			case *ast.ValueSpec:
				switch n.Names[0].Name {
				case "GroupName":
					group = text(n.Values[0])
				case "SchemeGroupVersion":
					version = text(n.Values[0].(*ast.CompositeLit).Elts[1].(*ast.KeyValueExpr).Value)
				}
			case *ast.CallExpr:
				if called, ok := n.Fun.(*ast.SelectorExpr); ok && called.Sel.Name == "AddKnownTypes" {
					for _, argument := range n.Args[1:] {
						kind := argument.(*ast.UnaryExpr).X.(*ast.CompositeLit).Type
						if own, ok := kind.(*ast.Ident); ok { // others are metav1.Status and the like
							kinds = append(kinds, own.Name)
						}
					}
				}
			}
			return true
		})
	}
	return group, version, kinds
}

func text(expression ast.Expr) string {
	if literal, ok := expression.(*ast.BasicLit); ok {
		return strings.Trim(literal.Value, `"`)
	}
	return ""
}
