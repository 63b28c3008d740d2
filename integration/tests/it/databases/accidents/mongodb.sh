# MongoDB, for steps.sh.
evaluate() {
    pm run mongodb -- /usr/bin/python3 -c "import bson, datetime, os, pymongo
client = pymongo.MongoClient(os.environ['MONGODB_URI'], journal=True); db = client.app
$1"
}

fill() {
    evaluate 'db.create_collection("orders", collation={"locale": "de"}, validator={"price": {"$gt": 0}})
db.create_collection("recent", capped=True, size=4096)
db.create_collection("readings", timeseries={"timeField": "at"})
db.create_collection("places", viewOn="recent", pipeline=[{"$project": {"place": 1}}])
db.orders.create_index("price", unique=True)
db.readings.insert_one({"at": datetime.datetime.now()})
db.orders.insert_one({"price": bson.Decimal128("1.5"), "bytes": b"\0\xff"})
client.other.notes.insert_one({})'
}

# The server has no superuser, so the judge is its own checksum of each collection.
dump() {
    evaluate 'for database in [db, client.other]:
    print(database.command("dbHash")["collections"])
    for info in sorted(database.list_collections(), key=str):
        print(info, info["type"] == "view" or "." in info["name"] or database[info["name"]].index_information())'
}

works() { evaluate 'assert db.orders.find_one()'; }

dropped() { evaluate 'client.drop_database("app")'; }
damage() { echo damaged >"$(find "$1"/*/mongodb -name WiredTiger.wt)"; }
harm() { evaluate 'db.recent.drop(); db.junk.insert_one({})'; }

# The server has no transactions, so the first of two counters may be one ahead.
prepare_writes() { evaluate 'for name in "az": db[name].insert_one({"count": 0})'; }
write() {
    evaluate 'while not db.stop.find_one():
    for name in "az": db[name].update_one({}, {"$inc": {"count": 1}})' &
    eventually test -e stop
    evaluate 'db.stop.insert_one({})'
    wait
}
count_writes() { evaluate 'print(db.z.find_one()["count"])'; }
keeps_invariant() {
    evaluate 'assert db.a.find_one()["count"] - db.z.find_one()["count"] in (0, 1)'
    prints 'are of one moment' cat backup.log
}
