package main

import (
	"bufio"
	"encoding/json"
	"io"
	"log"
	"net/http"
	"strings"

	etcd "go.etcd.io/etcd/client/v3"
)

// Each caller keeps its connection.
var web = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1000}}

type object = map[string]any

func request(method, url, body string) io.ReadCloser {
	response := must(web.Do(must(http.NewRequest(method, "http://"+url, strings.NewReader(body)))))
	if response.StatusCode >= 300 {
		log.Fatalf("%s %s: %s", method, url, must(io.ReadAll(response.Body)))
	}
	return response.Body
}

func call(method, url, body string) (answer object) {
	stream := request(method, url, body)
	defer stream.Close()
	if text := must(io.ReadAll(stream)); len(text) > 0 {
		check(json.Unmarshal(text, &answer))
	}
	return answer
}

type ringfenceHTTP struct {
	address  string
	sessions perCaller[string]
}

func (r *ringfenceHTTP) put(key, value string) { call("PUT", r.address+"/v1/kv/"+key, value) }

func (r *ringfenceHTTP) lock(caller int, name string) func() {
	session := r.sessions.get(caller, func() string {
		return call("POST", r.address+"/v1/sessions?ttl=1h", "")["session"].(string)
	})
	url := r.address + "/v1/locks/" + name
	call("POST", url+"/acquire?session="+session, "")
	return func() { call("POST", url+"/release?session="+session, "") }
}

func (r *ringfenceHTTP) watch(prefix string, goesOn func(string) bool) {
	stream := request("GET", r.address+"/v1/kv/"+prefix+"?watch", "")
	defer stream.Close()
	for lines := bufio.NewScanner(stream); lines.Scan(); {
		if data, isData := strings.CutPrefix(lines.Text(), "data:"); isData {
			var message struct{ Event, Value string }
			check(json.Unmarshal([]byte(data), &message))
			if message.Event == "put" && !goesOn(message.Value) {
				return
			}
		}
	}
	log.Fatal("the watch has ended")
}

type etcdHTTP struct {
	address string
	leases  perCaller[any]
}

func (e *etcdHTTP) post(path string, body object) object {
	return call("POST", e.address+"/v3/"+path, string(must(json.Marshal(body))))
}

func (e *etcdHTTP) put(key, value string) {
	e.post("kv/put", object{"key": []byte(key), "value": []byte(value)})
}

func (e *etcdHTTP) lock(caller int, name string) func() {
	lease := e.leases.get(caller, func() any { return e.post("lease/grant", object{"TTL": 3600})["ID"] })
	key := e.post("lock/lock", object{"name": []byte(name), "lease": lease})["key"]
	return func() { e.post("lock/unlock", object{"key": key}) }
}

func (e *etcdHTTP) watch(prefix string, goesOn func(string) bool) {
	keys := object{"key": []byte(prefix), "range_end": []byte(etcd.GetPrefixRangeEnd(prefix))}
	body := must(json.Marshal(object{"create_request": keys}))
	stream := request("POST", e.address+"/v3/watch", string(body))
	defer stream.Close()
	for messages := json.NewDecoder(stream); ; {
		var message struct {
			Result struct {
				Events []struct{ Kv struct{ Value []byte } }
			}
		}
		check(messages.Decode(&message))
		for _, event := range message.Result.Events {
			if !goesOn(string(event.Kv.Value)) {
				return
			}
		}
	}
}
