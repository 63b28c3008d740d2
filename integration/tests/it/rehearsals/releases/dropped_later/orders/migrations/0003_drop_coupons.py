"""Drops the column that the running release no longer uses."""

from django.db import migrations


class Migration(migrations.Migration):
    dependencies = [("orders", "0002_forget_coupons")]
    operations = [migrations.RunSQL("ALTER TABLE orders_order DROP COLUMN coupon")]
