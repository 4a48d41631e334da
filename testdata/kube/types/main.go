// Writes the table of Kubernetes' stored types: for each field its name in JSON, its number in protobuf, and what both
// encodings do with an empty one. It reads them from the tags in the published sources of k8s.io/api, from the newest version
// to the oldest, so that a kind or field that a version dropped stays in the table. OpenShift's types come from github.com/openshift/api.
//
//	go run . > types.txt && mv types.txt ../../../engine/src/kubernetes/kube/
package main

import (
	"bufio"
	"cmp"
	"fmt"
	"go/ast"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// The last release of each minor version that the Go module proxy has, newest first.
var versions = []string{
	"0.37.2", "0.36.3", "0.35.4", "0.34.3", "0.33.9", "0.32.3", "0.31.14", "0.30.3", "0.29.15", "0.28.3", "0.27.16",
	"0.26.9", "0.25.16", "0.24.17", "0.23.17", "0.22.17", "0.21.14", "0.20.15", "0.19.16", "0.18.0", "0.17.5", "0.16.15",
}

// Groups whose kinds an API server answers with and never stores.
var answered = []string{"apidiscovery", "authentication", "authorization", "imagepolicy"}

// A line of the table without its versions: a kind, or a field of a type.
type line struct{ owner, text string }

type table struct {
	release *release
	minor   int
	seen    map[string]bool
	lines   map[line][]int // the minor versions that have it
	numbers map[line]int   // protobuf numbers, to sort by
}

func main() {
	t := &table{lines: map[line][]int{}, numbers: map[line]int{}}
	for _, version := range versions {
		var err error
		t.release, err = open(version)
		check(err)
		t.minor, err = strconv.Atoi(strings.Split(version, ".")[1])
		check(err)
		t.seen = map[string]bool{}
		t.add(line{"kinds", ""}, 0)
		t.read()
		if version == versions[0] {
			t.readOpenShift()
		}
	}
	t.write()
}

// read adds all registered kinds of a release. Only kinds with metadata are stored.
func (t *table) read() {
	registers, err := filepath.Glob(filepath.Join(t.release.roots["k8s.io/api"], "*/*/register.go"))
	check(err)
	for _, register := range registers {
		relative, err := filepath.Rel(t.release.roots["k8s.io/api"], filepath.Dir(register))
		check(err)
		p := t.release.load("k8s.io/api/" + relative)
		group, version, kinds := p.registered()
		if slices.Contains(answered, strings.Split(relative, "/")[0]) {
			continue
		}
		for _, kind := range kinds {
			if t.hasMetadata(p.types[kind]) {
				t.add(line{"kinds", strings.TrimPrefix(group+"/"+version, "/") + " " + t.message(p, kind)}, 0)
			}
		}
	}
}

func (t *table) hasMetadata(d declared) bool {
	structure, ok := d.spec.Type.(*ast.StructType)
	return ok && slices.ContainsFunc(structure.Fields.List, func(field *ast.Field) bool {
		embedded, ok := field.Type.(*ast.SelectorExpr)
		return ok && embedded.Sel.Name == "ObjectMeta"
	})
}

func (t *table) add(l line, number int) {
	if known := t.lines[l]; len(known) == 0 || known[len(known)-1] != t.minor {
		t.lines[l] = append(known, t.minor)
	}
	t.numbers[l] = number
}

// message adds the fields of a struct, or the only field of a wrapped list or map, and returns its name in the table.
func (t *table) message(p *goPackage, name string) string {
	short := strings.TrimPrefix(strings.TrimPrefix(p.path, "k8s.io/api/"), "k8s.io/apimachinery/pkg/")
	full := strings.Replace(strings.TrimPrefix(short, "apis/"), openShiftModule, "openshift", 1) + "." + name
	if t.seen[full] {
		return full
	}
	t.seen[full] = true
	t.add(line{full, ""}, 0)
	d := p.types[name]
	structure, ok := d.spec.Type.(*ast.StructType)
	if !ok {
		t.add(line{full, "items 1 " + t.shape(p, d, d.spec.Type)}, 1)
		return full
	}
	for _, field := range structure.Fields.List {
		t.field(p, d, full, field)
	}
	return full
}

func (t *table) field(p *goPackage, d declared, owner string, field *ast.Field) {
	if field.Tag == nil {
		return
	}
	tag := reflect.StructTag(strings.Trim(field.Tag.Value, "`"))
	encoding := strings.Split(tag.Get("protobuf"), ",")
	if len(encoding) < 2 { // TypeMeta, and what is not stored
		return
	}
	number, err := strconv.Atoi(encoding[1])
	check(err)
	name, options, _ := strings.Cut(tag.Get("json"), ",")
	if name == "" {
		name = "-" // its fields stand among those of its owner
	}
	for _, option := range strings.Split(options, ",") {
		name += map[string]string{"omitempty": "?", "omitzero": "!"}[option]
	}
	// A message of the owner's own package is named without it.
	shape := strings.Replace(t.shape(p, d, field.Type), owner[:strings.Index(owner, ".")+1], ".", 1)
	t.add(line{owner, fmt.Sprintf("%s %d %s", name, number, shape)}, number)
}

// shape describes a Go type as the two encoders treat it: "*" a pointer, "[]" a list, "{}" a map, then a scalar or a message.
func (t *table) shape(p *goPackage, d declared, expression ast.Expr) string {
	switch e := expression.(type) {
	case *ast.StarExpr:
		return "*" + t.shape(p, d, e.X)
	case *ast.ArrayType:
		if item, ok := e.Elt.(*ast.Ident); ok && item.Name == "byte" {
			return "bytes"
		}
		return "[]" + strings.TrimPrefix(t.shape(p, d, e.Elt), "*")
	case *ast.MapType:
		return "{}" + t.shape(p, d, e.Value)
	case *ast.SelectorExpr:
		imported := d.imports[e.X.(*ast.Ident).Name]
		if imported == "time" && e.Sel.Name == "Duration" {
			return "int64"
		}
		return t.named(t.release.load(imported), e.Sel.Name)
	case *ast.Ident:
		if _, ok := p.types[e.Name]; ok {
			return t.named(p, e.Name)
		}
		return scalar(e.Name)
	}
	panic(fmt.Sprintf("%s: a field of type %T", p.path, expression))
}

func (t *table) named(p *goPackage, name string) string {
	d, ok := p.types[name]
	if !ok {
		panic(p.path + "." + name + " is not declared")
	}
	if p.methods[name+".MarshalJSON"] {
		return name // written in a way of its own, which the reader of the table knows
	}
	if _, ok := d.spec.Type.(*ast.StructType); ok {
		return t.message(p, name)
	}
	shape := t.shape(p, d, d.spec.Type)
	if strings.ContainsAny(shape[:1], "[{") && p.methods[name+".Unmarshal"] {
		return "~" + t.message(p, name) // a list or map, which protobuf wraps in a message
	}
	return shape
}

func scalar(name string) string {
	switch name {
	case "bool", "string", "int32", "uint32", "int64", "float64":
		return name
	}
	panic("a field of type " + name)
}

func (t *table) write() {
	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	lines := make([]line, 0, len(t.lines))
	for l := range t.lines {
		lines = append(lines, l)
	}
	slices.SortFunc(lines, func(a, b line) int {
		return cmp.Or(cmp.Compare(a.owner, b.owner), cmp.Compare(t.numbers[a], t.numbers[b]),
			cmp.Compare(t.lines[b][0], t.lines[a][0]), cmp.Compare(a.text, b.text))
	})
	fmt.Fprintln(out, "# Written by testdata/kube/types. docs/kubernetes.md says how to read it.")
	all := []int{minorOf(versions[0]), minorOf(versions[len(versions)-1])}
	for _, l := range lines {
		if l.text == "" {
			fmt.Fprintln(out, l.owner+t.during(l, all))
		} else {
			fmt.Fprintln(out, " "+l.text+t.during(l, t.lines[line{l.owner, ""}]))
		}
	}
}

// during says which minor versions have a line, where those are not the same as its owner's: " 19-24", " 24-", " -24".
func (t *table) during(l line, owners []int) string {
	if l.isOpenShift() {
		return ""
	}
	minors := t.lines[l]
	last, first := minors[0], minors[len(minors)-1]
	span := []string{"", ""}
	if first != owners[len(owners)-1] {
		span[0] = strconv.Itoa(first)
	}
	if last != owners[0] {
		span[1] = strconv.Itoa(last)
	}
	if span[0]+span[1] == "" {
		return ""
	}
	return " " + strings.Join(span, "-")
}

func minorOf(version string) int {
	minor, err := strconv.Atoi(strings.Split(version, ".")[1])
	check(err)
	return minor
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
