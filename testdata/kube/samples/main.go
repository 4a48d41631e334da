// Writes objects as Kubernetes stores them, each with the JSON that Kubernetes shows of it, one a line:
//
//	go run . ../../../engine/src/kubernetes/kube/types.txt | zstd -19 --long=27 > ../samples.jsonl.zst
//
// Bare objects are encoded here: nothing is set in them, or everything is set to its zero, which is where the two encodings
// differ. Full ones are those that each release of k8s.io/api publishes, written by its own encoders: of each kind the oldest and
// the newest. OpenShift publishes none, so its full objects are encoded here, and so are custom resources and their definitions.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	apps "github.com/openshift/api/apps/v1"
	authorization "github.com/openshift/api/authorization/v1"
	build "github.com/openshift/api/build/v1"
	image "github.com/openshift/api/image/v1"
	network "github.com/openshift/api/network/v1"
	oauth "github.com/openshift/api/oauth/v1"
	quota "github.com/openshift/api/quota/v1"
	route "github.com/openshift/api/route/v1"
	security "github.com/openshift/api/security/v1"
	template "github.com/openshift/api/template/v1"
	user "github.com/openshift/api/user/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/client-go/kubernetes/scheme"
)

// Releases of k8s.io/api, oldest first. That of go.mod is the last.
var versions = []string{
	"0.16.15", "0.17.5", "0.18.0", "0.19.16", "0.20.15", "0.21.14", "0.22.17", "0.23.17", "0.24.17", "0.25.16", "0.26.9",
	"0.27.16", "0.28.3", "0.29.15", "0.30.3", "0.31.14", "0.32.3", "0.33.9", "0.34.3", "0.35.4", "0.36.3", "0.37.2",
}

// A kind that is stored, and the minor versions that have it.
type storedKind struct {
	schema.GroupVersionKind
	first, last int
}

type sample struct {
	Minor int             `json:"minor"`
	Value []byte          `json:"value"`
	JSON  json.RawMessage `json:"json"`
}

func main() {
	openShift := runtime.NewSchemeBuilder(apps.Install, authorization.Install, build.Install, image.Install, network.Install,
		oauth.Install, quota.Install, route.Install, security.Install, template.Install, user.Install)
	check(openShift.AddToScheme(scheme.Scheme))
	kinds := stored(os.Args[1])
	newest := minorOf(versions[len(versions)-1])
	out := json.NewEncoder(os.Stdout)
	for _, kind := range kinds {
		for _, set := range []bool{false, true} {
			if bare := bare(kind.GroupVersionKind, set); bare != nil {
				check(out.Encode(sample{newest, encode(bare), marshal(bare)}))
			}
		}
		if strings.HasSuffix(kind.Group, ".openshift.io") {
			full := bare(kind.GroupVersionKind, true)
			number(reflect.ValueOf(full), new(int64))
			full.GetObjectKind().SetGroupVersionKind(kind.GroupVersionKind)
			check(out.Encode(sample{newest, encode(full), marshal(full)}))
		}
	}
	for _, custom := range append(customDefinitions(newest), customResource(newest)) {
		check(out.Encode(custom))
	}
	published := map[storedKind][]sample{}
	for _, version := range versions {
		for _, kind := range kinds {
			if one, ok := golden(version, kind); ok {
				published[kind] = append(published[kind], one)
			}
		}
	}
	for _, kind := range kinds {
		all := published[kind]
		for i, one := range all {
			if i == 0 || i == len(all)-1 {
				check(out.Encode(one))
			}
		}
	}
}

// stored reads the kinds from the table of types.
func stored(path string) (kinds []storedKind) {
	file, err := os.Open(path)
	check(err)
	inside := false
	for lines := bufio.NewScanner(file); lines.Scan(); {
		line, isField := strings.CutPrefix(lines.Text(), " ")
		if !isField {
			inside = line == "kinds"
		} else if inside {
			words := strings.Fields(line)
			version, err := schema.ParseGroupVersion(words[0])
			check(err)
			kind := storedKind{version.WithKind(words[1][strings.LastIndex(words[1], ".")+1:]), 0, 99}
			if len(words) > 2 { // as in 19-24, 19- or -24
				first, last, _ := strings.Cut(words[2], "-")
				fmt.Sscan(first, &kind.first)
				fmt.Sscan(last, &kind.last)
			}
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

// bare makes an object in which nothing is set, or in which each pointer, list and map holds one zero.
func bare(kind schema.GroupVersionKind, set bool) runtime.Object {
	object, err := scheme.Scheme.New(kind)
	if err != nil {
		return nil // a kind of older versions
	}
	if set {
		fill(reflect.ValueOf(object).Elem(), nil)
	}
	object.GetObjectKind().SetGroupVersionKind(kind)
	return object
}

// fill sets a value. A type within itself, as in Workload, is left empty.
func fill(value reflect.Value, inside []reflect.Type) {
	switch value.Kind() {
	case reflect.Pointer:
		value.Set(reflect.New(value.Type().Elem()))
		fill(value.Elem(), inside)
	case reflect.Slice:
		if value.Type().Elem().Kind() != reflect.Uint8 {
			value.Set(reflect.MakeSlice(value.Type(), 1, 1))
			fill(value.Index(0), inside)
			if items, ok := value.Interface().([][]byte); ok {
				items[0] = []byte{} // a list cannot store nil
			}
		}
	case reflect.Map:
		item := reflect.New(value.Type().Elem()).Elem()
		fill(item, inside)
		value.Set(reflect.MakeMap(value.Type()))
		value.SetMapIndex(reflect.Zero(value.Type().Key()), item)
	case reflect.Struct:
		if _, itself := value.Addr().Interface().(json.Marshaler); itself || slices.Contains(inside, value.Type()) {
			return
		}
		for i := range value.NumField() {
			if value.Type().Field(i).IsExported() {
				fill(value.Field(i), append(inside, value.Type()))
			}
		}
	}
}

// number gives each text and number in a filled value a content of its own, so that no two fields can be mistaken for each other.
func number(value reflect.Value, last *int64) {
	*last++
	switch value.Kind() {
	case reflect.Pointer:
		if !value.IsNil() {
			number(value.Elem(), last)
		}
	case reflect.Slice:
		for i := range value.Len() {
			number(value.Index(i), last)
		}
	case reflect.Struct:
		switch own := value.Addr().Interface().(type) {
		case *runtime.RawExtension:
			own.Raw = fmt.Appendf(nil, `{"number":%d}`, *last)
		case *meta.Time:
			*own = meta.Unix(*last, 0)
		case *meta.TypeMeta, json.Marshaler: // protobuf does not store the former
		default:
			for i := range value.NumField() {
				if value.Type().Field(i).IsExported() {
					number(value.Field(i), last)
				}
			}
		}
	case reflect.String:
		value.SetString(fmt.Sprint("text", *last))
	case reflect.Bool:
		value.SetBool(true)
	case reflect.Int32, reflect.Int64:
		value.SetInt(*last)
	case reflect.Uint32:
		value.SetUint(uint64(*last))
	}
}

func encode(object runtime.Object) []byte {
	var out bytes.Buffer
	check(protobuf.NewSerializer(scheme.Scheme, scheme.Scheme).Encode(object, &out))
	return out.Bytes()
}

func marshal(object runtime.Object) json.RawMessage {
	text, err := json.Marshal(object)
	check(err)
	return text
}

// golden returns the object that a release of k8s.io/api publishes of a kind.
func golden(version string, kind storedKind) (sample, bool) {
	// Releases go on publishing objects of kinds that they dropped.
	if minor := minorOf(version); minor < kind.first || minor > kind.last {
		return sample{}, false
	}
	group := kind.Group
	if group == "" {
		group = "core"
	}
	path := filepath.Join(directory(version), "testdata/HEAD", strings.Join([]string{group, kind.Version, kind.Kind}, "."))
	value, err := os.ReadFile(path + ".pb")
	if err != nil {
		return sample{}, false
	}
	text, err := os.ReadFile(path + ".json")
	check(err)
	var short bytes.Buffer
	// 1.22 and 1.23 publish a file that is no JSON, 1.23 one of another version's object.
	if json.Compact(&short, text) != nil || !bytes.Contains(value, []byte(kind.GroupVersion().String()+"\x12")) {
		return sample{}, false
	}
	return sample{minorOf(version), value, short.Bytes()}, true
}

var directories = map[string]string{}

func directory(version string) string {
	if known, ok := directories[version]; ok {
		return known
	}
	out, err := exec.Command("go", "mod", "download", "-json", "k8s.io/api@v"+version).Output()
	check(err)
	var downloaded struct{ Dir string }
	check(json.Unmarshal(out, &downloaded))
	directories[version] = downloaded.Dir
	return downloaded.Dir
}

func minorOf(version string) (minor int) {
	_, err := fmt.Sscanf(version, "0.%d.", &minor)
	check(err)
	return minor
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
